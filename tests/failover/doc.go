// Package failover tests how long writes pause when a cluster loses its leader. docs/internals/testing.md describes it.
package failover
