// Package store is replkv's state machine. It is a multi-version map on top of Pebble that applies
// the commands in internal/command. It does not depend on raft or gRPC.
//
// This package exports only what package replkv needs. Its API may change in any release, but the
// data that it stores opens in every later release; see docs/upgrading.md.
//
// Apply takes log entries in index order. It assigns each operation its revision and writes one row
// per change, ordered by revision. It commits these rows in a single Pebble batch, together with
// the applied index, the term, the configuration and a running hash of the effects. The index is
// used to find the newest version of a key. The janitor writes the rows of the index and removes
// history.
//
// Three internal packages lie below this one: row defines the rows, engine runs Pebble, and index finds
// versions and removes history. Each imports only the ones before it.
//
// The state has no write-ahead log, because the raft log serves that purpose. Pebble flushes
// memtables in order, so the disk always contains a prefix of what has been applied, and all of it
// after Flush.
//
// docs/internals/format.md describes the rows byte by byte.
package store
