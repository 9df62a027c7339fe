// Package readat has two hints for the loops that read a key for each row of a scan, such as Find
// and Jobs. With them, such a loop reads in batches, and needs no quorum once it has its revision.
//
// KV has no method for a batch at a revision, and cannot get one. An optional method would bypass
// an application's wrapper that embeds *replkv.DB. So the loops make ordinary calls, and the hints
// travel in their contexts. A store or a wrapper may ignore or drop a hint, which only costs time.
//
//   - [WithFloor] saves a GetMany its round trip to the leader.
//   - A [Loop] lets a remote client answer many Gets at a revision with one request.
//
// No hint turns a Get into a GetMany that a wrapper sees, or makes a GetMany read an old revision.
// A wrapper may change the items of only one of the two, or cache what GetMany returns.
//
// On the way to the store, kv.Sub and wrappers may put a prefix before each key. So a store
// recognizes the keys of a hint by their ends.
package readat
