package disk

import "sync/atomic"

// This file says how much of a disk stays free.

// Margin returns what a repair or a snapshot leaves free of a disk of total bytes, so that the member
// can still store its term and its vote: a twentieth, but at most 16 MiB.
func Margin(total int64) int64 { return min(total/20, 16<<20) }

// Reserve returns how much of a disk must be free for a store to grow: a quarter, but at most
// 512 MiB.
func Reserve(total int64) int64 { return min(total/4, 512<<20) }

// SmallestDisk is the smallest disk whose reserve covers all writers.
const SmallestDisk = 64 << 20

// ReserveSteps is the size of the reserve, in units of Step.
const ReserveSteps = 32

// LargestStep is the Step of a disk of 2 GiB or more.
const LargestStep = 16 << 20

// Step returns the unit in which the writers share the reserve: a 32nd of it. The sizes of
// memtables, segments, compactions and the log are multiples of it, so they shrink with the disk.
// docs/internals/storage.md has the table. total is 0 if it is unknown.
func Step(total int64) int64 {
	if total == 0 {
		return LargestStep
	}
	return max(Reserve(total), Reserve(SmallestDisk)) / ReserveSteps
}

// LastMargin is what the collector leaves free. Deletions leave half of it, for the entries that are
// never refused, votes and manifests. Compactions leave twice as much, because a deletion may be in
// progress.
const LastMargin = 1 << 20

// SpaceLimits make a store keep to the reserve and to its quota from its start.
type SpaceLimits struct {
	Quota    int64        // 0 means none
	Promised atomic.Int64 // the store keeps the result of the function Promised here
}

// Promised returns what the end of leases from Grant with these keys would write. That is never
// refused or delayed, so all other writers count it as written. Its flushes have been measured at
// about four times the size of long keys.
func Promised(keys, keyBytes uint64) int64 { return int64(64*keys + 5*keyBytes) }
