// Package expiry gives the same random calls to clusters of the formats 4 to 6, and to clusters
// that are upgraded halfway. It compares their keys, leases and events with one model, through
// crashes, snapshots and restores, in virtual time.
//
// REPLKV_EXHAUSTIVE=1 tries fresh seeds, and REPLKV_EXPIRY_SEEDS=first:count chooses them. A seed
// fixes the calls and the faults, but not raft's timeouts or the order in which goroutines run.
package expiry
