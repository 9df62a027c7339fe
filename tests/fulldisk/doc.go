// Package fulldisk has the property test for full disks. docs/internals/testing.md describes it.
package fulldisk
