//go:build sqlite

package main

// Package binaries sets the tag. Without it, vet and staticcheck need not analyze all of SQLite.
import _ "modernc.org/sqlite"
