package main

import "github.com/replkv/replkv/bench/system"

// A waiver lists the guarantees that a system does not claim to give. The checks still run and
// report what they see, and each table names the waivers that matter for its workload.
type waiver struct {
	syncs  bool // it acknowledges writes that a majority has not synced
	linear bool // its reads may be stale
}

var waivers = map[string]waiver{
	"nats":     {syncs: true, linear: true},
	"natssync": {linear: true},
}

// waived says which systems do less than the others in a workload.
func (t *table) waived(workload string) (notes []string) {
	for _, w := range system.Workloads {
		if w.Name != workload {
			continue
		}
		for _, r := range t.rows[workload] {
			if waivers[r.system].syncs && w.Writes() {
				notes = append(notes, r.system+" does less: it acknowledges writes without a sync")
			}
			if waivers[r.system].linear && w.Reads() {
				notes = append(notes, r.system+" does less: its reads are not linearizable")
			}
		}
	}
	return notes
}
