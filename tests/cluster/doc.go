// Package cluster holds the tests of whole clusters in one process, on disks and a network in
// memory.
//
// These arguments of -run select the broadest tests:
//   - TestModel compares random operations with a model, and shortens a script that fails.
//     REPLKV_MODEL_SEEDS=150 tries more.
//   - Disk makes disks fail or hang under load.
//   - FileSystems uses Windows' rules for files, and does without hard links, statfs or directory
//     syncs.
//   - BitFlips flips a bit in a file of a stopped member. No member may return a wrong value.
//   - SeededFlips flips bits under load. Each flip must be harmless, or be found by one scrub and
//     repaired.
package cluster
