//go:build race

package main

// raceDetector reports whether the race detector is enabled. If so, tests do not move followers,
// because raft then has a harmless data race. See docs/internals/dependencies.md.
const raceDetector = true
