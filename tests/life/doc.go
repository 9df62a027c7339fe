// Package life tests that no cost of a store grows with its uptime. It runs ordinary workloads,
// called lives, in virtual time on a real disk. Each life has its own process, whose resources it
// samples.
//
// A short form runs in the full tier. REPLKV_LIFE=full selects the long form, and a duration such
// as REPLKV_LIFE=24h runs the long form for that much virtual time.
//
// lives_test.go has the workloads, and judge_test.go the bounds. The archive's retention is a tenth
// of a life, because nothing would expire otherwise. The heap includes Pebble's memtables and
// blocks only without cgo. CPU time and open files are measured only on Unix. To profile a life,
// run it without a child process:
//
//	REPLKV_LIFE_CHILD=1 REPLKV_LIFE=6h go test -cpu 1 -v -run Lives/jobs -cpuprofile cpu.out ./tests/life
package life
