// Package archiver implements continuous backup and point-in-time recovery. It uploads a cluster's
// raft log and periodic full backups to a bucket, the archive, and restores from there. It does the
// I/O, and package catalog makes the decisions. docs/internals/archive.md has the design and the
// stored format.
//
// # Terms
//
// Package catalog defines these terms in full:
//
//   - A base backup, or base, is a full backup of the state. A chunk holds consecutive committed
//     log entries.
//   - A timeline is the base backups and chunks that one cluster has written. A restored cluster
//     writes a new timeline, which follows its parent from the branch point on.
//   - An owner record says which cluster writes a timeline. To acquire a timeline is to store such
//     a record.
//   - A fingerprint is a hash of one log entry. It shows whether an object comes from this member's
//     log, or from that of a copy of the cluster.
//   - A plan names the base backup and the chunks that restore one point.
//   - A base backup is suspect if the members' states were found to differ after it was taken.
//
// This package adds the following:
//
//   - A chunk boundary is an applied state at which a chunk may end.
//   - An automatic restore is one that empty members start by themselves, with
//     archive.Config.RestoreEmpty.
//   - A liveness marker is an object with a random name that a running cluster uploads every 10 s.
//     It keeps empty members that cannot reach the cluster from restoring a second one.
//   - A concurrent writer is another cluster that writes to the same archive while this one runs.
//
// # Writing
//
// Every member runs an [Uploader] (uploader.go). On the leader, it runs a writer (write.go). The
// writer finds and acquires the cluster's timeline (acquire.go, own.go), uploads a chunk at each
// interval (chunk.go), and starts base backups (base.go) and pruning (prune.go) in the background.
// A write counts as archived only once a bucket listing has returned its chunk (check.go). The
// leader also watches for concurrent writers (concurrent.go).
//
// A follower only checks that the leader's uploads appear (follow.go). Every member keeps the log
// entries that the archive lacks (retain.go), so that a new leader can continue without a gap. A
// member uploads committed entries itself if it knows no leader, or if it shuts down and no other
// leader takes over (shutdown.go). status.go reports the outcome to the health check.
//
// With RestoreEmpty, the archive also decides which store may serve. A member that starts with data
// needs a proof that no restore has replaced its cluster (proof.go), and stops if one has
// (replaced.go). A single store also takes a lock (lock.go).
//
// # Restoring
//
// reader.go and listing.go list the bucket into a catalog, and growth.go adds the historical
// timelines that have grown. restore.go asks the catalog for a plan, and replay.go carries the plan
// out. If an object is unusable, restore.go asks for another plan without it. An [AutoRestorer]
// (autorestore.go) does the same for empty members, once the archive shows that no other cluster is
// running (liveness.go). datacheck.go tells such members whether there is anything to restore.
package archiver
