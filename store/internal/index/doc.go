// Package index finds the versions of keys in an engine, and removes the history that no reader needs.
// It keeps the caches that make reads cheap: recent keys and values, a filter of all keys, the gaps,
// and the digests of the history. No cache changes the result of a read.
//
// The index does no background work by itself. Apply commits a batch and then calls Publish. Readers use
// Get, or a Source. The store's janitor calls Write, Survey and Explore. It also calls Remove, Collect,
// Reclaim, Sweep, FlushDue and FlushRemoved, which must not overlap with each other.
//
// docs/internals/storage.md gives the reasons for the design.
package index
