// Package expiry gives random calls to new clusters, and to clusters whose data has an older
// format. It compares their keys, leases and events with one model, through
// crashes, snapshots and restores, in virtual time.
//
// REPLKV_EXHAUSTIVE=1 tries fresh seeds, and REPLKV_EXPIRY_SEEDS=first:count chooses them. A seed
// fixes the calls and the faults, but not raft's timeouts or the order in which goroutines run.
package expiry
