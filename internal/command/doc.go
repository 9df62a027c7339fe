// Package command encodes the entries in the raft log and the results of applying them. An entry is
// an envelope that contains batches of operations. The encoding is described in docs/internals/format.md, and
// testdata has a golden file for each format.
//
// The decoders do not trust their input. If it is invalid, they return kv.ErrCorrupt or
// kv.ErrFormatTooNew, but never panic. They only allocate memory in proportion to the input.
// Decoded keys and values point into the input.
//
// The parts of a member encode entries, and package store decodes and applies them. The package also
// has two rules that all members must apply alike: how entries move the clock (clock.go), and the
// limits of a transaction (txnlimit.go).
//
// Invariant: the bytes and the meaning of a released format never change.
package command
