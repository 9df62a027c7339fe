// Package compat tests that this release opens the data of every format. See README.md.
package compat
