// Package margin says how much of a disk a repair or a snapshot leaves free, so that the member can still store its term
// and its vote.
package margin

// Of returns the margin of a disk of total bytes: a twentieth, but at most 16 MiB.
func Of(total int64) int64 { return min(total/20, 16<<20) }
