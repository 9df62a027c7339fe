// Package raftlog stores raft's log, term and vote in its own files, and protects raft from errors
// in the store.
//
// [Log] is the store. Everything that StoreLogs, Set and SetUint64 have acknowledged is on stable
// storage. Every entry has a checksum. [Log.BytesFrom] returns the size of all entries from a given
// index onwards without reading them.
//
// [Guard] sits between raft and a store. On its own, hashicorp/raft panics if its store fails. A
// Guard reports the failure once, and ends raft's goroutine instead. It also limits how long a
// write may take, and keeps the newest part of the log when raft truncates it.
//
// A disk error is final: every later write returns it until the log is reopened. If the disk hangs,
// the failed log's goroutines and open files remain until the process exits.
//
// Except for [ErrStalled] and package logtest, the API may change in any release. The log's files
// open in every later release; see docs/upgrading.md. docs/internals/format.md describes them.
package raftlog
