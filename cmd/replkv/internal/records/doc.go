// Package records parses and writes the keys that the commands import, copy and export move.
//
// A [Record] is a key with its value and its lease. [Read] parses records from an export of replkv,
// Consul or etcd. A [Copier] takes them from an earlier revision of a cluster, or from a restored
// backup. A [Loader] writes them to a cluster in pages. Before each page, it finds or creates the
// leases, so that keys that shared a lease share one again. It writes the head of a blob only
// when the chunks are complete.
//
// Export prints a [Line] for each key. An item has only the ID of its lease, so [WithLeases] asks a
// [LeaseFinder] for the lease's kind and remaining time.
//
// The input may be larger than memory. Records are streamed, and the list of leases spills into a
// temporary file.
package records
