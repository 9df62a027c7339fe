// Package format0 contains what replkv knows about format 0, the format of commit 533876f: how to
// read its state and its raft log, and the rules by which it applied log entries. It never changes
// a file of that format. Package store writes the converted state, and package datadir the
// converted log. docs/internals/format.md describes the conversion.
package format0
