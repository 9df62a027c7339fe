package command

import (
	"github.com/replkv/replkv/internal/base/opkind"
	"github.com/replkv/replkv/kv"
)

// The formats. A change to commands, rows, results, the hash of effects, or the rules and limits of
// apply must take effect only from a format on that no release has fixed yet.
const (
	// Format1 is the format of a state that has never been raised.
	Format1 kv.Format = 1
	// Format2 has adds, long leases and spares, and remembers the IDs of removed members.
	Format2 kv.Format = 2
	// Format3 names each history, and tells removals by an operator from those for silence.
	Format3 kv.Format = 3
	// Format4 has one running time for all leases, raises the revision after a bootstrap, and limits
	// what comparisons read.
	Format4 kv.Format = 4
	// Format5 keeps the leases of keys with a TTL on disk, without a limit.
	Format5 kv.Format = 5
	// Format6 keeps a TTL from changing a lease that a step of the same transaction names.
	Format6 kv.Format = 6

	// ServedFormat is the oldest format in which a member accepts writes, and its peers must know it.
	// The leader raises an older one by itself. It is the NewestFormat of the previous release, so
	// that a cluster can always go back one release.
	ServedFormat = Format6
	// NewestFormat is the newest format that this release knows. If it is above ServedFormat, a
	// cluster gets it only on request.
	NewestFormat = Format6
)

// The number and total size of the keys that a lease may have in format 2. One deletion has the
// same limits.
const (
	MaxLeaseKeys2     = 100_000
	MaxLeaseKeyBytes2 = 16 << 20
)

const (
	// BootstrapGap is how far a bootstrap raises the revision. The old cluster may have carried on
	// after its backup, and its clients may remember revisions from that time. At a million
	// revisions per second, it would need twelve days to cross the gap.
	BootstrapGap = 1_000_000_000_000
	// MaxFirstRevision limits the effect of Envelope.FirstRevision, so that revisions cannot
	// overflow.
	MaxFirstRevision = 1 << 62
)

// Needs returns the lowest format in which op is valid. Apply refuses op in a lower one.
func (op *Op) Needs() kv.Format {
	format := kv.Format(opkind.OfCommand(op.Kind).Format)
	if op.Kind == Txn {
		for step := range Steps(op.Txn) {
			format = max(format, kv.Format(opkind.OfStep(step.Kind).Format))
		}
	}
	switch {
	case op.Kind == Admit && op.AsSpare:
		return max(format, Format3)
	case (op.Kind == Set || op.Kind == Grant) && op.TTL > MaxLeaseTTL, op.Kind == Txn && MaxTTL(op.Txn) > kv.MaxLeaseTTL:
		return max(format, Format2)
	}
	return format
}
