//go:build race

package cluster_test

// raceDetector reports whether the race detector is enabled. If so, tests do not change addresses,
// because raft v1.7.3 has a data race: it reads a follower's ID while replacing the follower's
// entry to change its address (updateLastAppended, without peerLock). The race is harmless, because
// both entries have the same ID.
const raceDetector = true
