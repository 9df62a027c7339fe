// Package margin says how much of a disk stays free.
package margin

// Of returns what a repair or a snapshot leaves free of a disk of total bytes, so that the member can still store its term
// and its vote: a twentieth, but at most 16 MiB.
func Of(total int64) int64 { return min(total/20, 16<<20) }

// Reserve returns how much of a disk must be free for a store to grow: a quarter, but at most 512 MiB.
func Reserve(total int64) int64 { return min(total/4, 512<<20) }

// Limits make a store keep to the reserve and to its quota from its start. They are a hidden field of store.Options.
type Limits struct {
	Quota int64 // 0 means none
}
