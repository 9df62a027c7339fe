// Package sim runs whole clusters in virtual time, controlled by a seed. The clusters run the
// production code, including raft, gRPC and Pebble, but use in-memory connections and simulated
// disks that can crash. A nemesis causes faults, workloads make requests, and checkers examine what
// was recorded. README.md describes how to run it.
//
// A seed determines everything except the order of goroutines that become ready at the same moment.
// A failing seed will therefore often, but not always, fail again.
package sim
