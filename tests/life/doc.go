// Package life tests that no cost of a store grows with its uptime. It runs ordinary workloads, called
// lives, in virtual time on a real disk. Each life has its own process, whose resources it samples.
//
// A short form runs in the full tier. REPLKV_LIFE=full selects the long form, and a duration such as
// REPLKV_LIFE=24h runs the long form for that much virtual time. See docs/internals/testing.md.
package life
