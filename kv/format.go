package kv

// Format numbers the versions of what a cluster stores and replicates: its commands, rows and
// results, and the rules by which it applies them. A cluster has one format, which only rises. Each
// release knows all formats up to its newest one. docs/upgrading.md lists them.
type Format uint32
