// Package engine runs the Pebble database of a state. It sets Pebble's options, counts references,
// measures and verifies the files, and keeps callers from hanging after a disk error. It knows the
// layout of the rows, but neither the index nor apply.
//
// docs/internals/storage.md gives the reasons for its settings.
package engine
