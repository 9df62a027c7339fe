package store

import "github.com/replkv/replkv/internal/command"

// This file has the limits of formats 1 to 4, which keep the leases of keys with a TTL in memory.

// ttlLeasesInMemory reports whether the state has one of those formats.
func (a *applier) ttlLeasesInMemory() bool { return a.st.Format() < command.Format5 }

// fitsInMemory reports whether keys with a TTL may create more leases.
func (a *applier) fitsInMemory(more int) bool { return a.leases.inMemory+more <= a.limits.leases }

// fitsBesideTTLLeases reports whether Grant may create a lease. Format 4 allows it more than keys
// with a TTL, so that those cannot keep sessions and locks from starting.
func (a *applier) fitsBesideTTLLeases() bool {
	if a.st.Format() < command.Format4 {
		return a.fitsInMemory(1)
	}
	return a.leases.inMemory < a.limits.granted()
}
