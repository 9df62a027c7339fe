// Package catalog makes the decisions about a backup archive: which objects a restore reads, when a
// new full backup is due, and what retention deletes. It does no I/O and reads no clock. Package
// archiver lists the bucket, passes the listings in, and acts on the results.
// docs/internals/archive.md has the design and the stored format.
//
// # Terms
//
// An archive is a bucket of immutable objects for point-in-time recovery, like a PostgreSQL WAL
// archive.
//
//   - A base backup, or base, is a full backup of the state at one index of the raft log. It is
//     verified once it has been read back and has a checksum object.
//   - A chunk holds consecutive committed raft log entries. A restore loads one base backup and
//     replays the chunks after it.
//   - A timeline is the base backups and chunks that one cluster has written. A cluster that is
//     restored from the archive writes a new timeline, a child of the one that it was restored
//     from. The point that was restored is the child's origin.
//   - The branch point is the last log entry that such a restore applied. The child's chunks follow
//     that entry, so the child needs no base backup of its own at first.
//   - An owner record is a JSON object that says which cluster writes a timeline, and what its
//     origin is. To acquire a timeline is to store such a record. It identifies the cluster by
//     identity hashes, which are hashes of the IDs of the members' data directories and of the
//     cluster's history ID (its lineage).
//   - A fingerprint is a hash of one log entry. It tells the logs of two copies of one cluster
//     apart.
//   - A marker is an object whose name is its whole meaning, for example that a timeline is
//     retired.
//
// A timeline can be in these conditions:
//
//   - It is continued if a child has all of its changes and has replaced it.
//   - It is retired if an operator has given it up.
//   - It is a branch if it has data, and is neither continued nor retired. A restore needs exactly
//     one branch, or the name of a timeline.
//   - It is historical if it is continued, and no restore of the newest data needs its objects. All
//     other timelines are current, and so is a historical one that has grown since (growth.go).
//   - Two timelines have concurrent writers ("rivals" in the API) if their clusters ran at the same
//     time. Neither then counts as continuing the other.
//
// A base backup is suspect if the members' states were found to differ after it was taken, because
// it may contain a wrong value.
//
// # How the parts work together
//
// The name of a base backup or a chunk encodes everything that planning needs (object.go), so
// listings and owner records (record.go) are the only input. [Metadata] holds the owner records and
// markers (metadata.go). [TimelineObjects] holds the objects of one timeline (contents.go). A
// [Catalog] joins the two, and links each timeline to its parent (catalog.go).
//
// A restore asks the Catalog for a branch (branch.go), and then for a [Plan], which names one base
// backup and the chunks to replay (plan.go). The other decisions derive from the plan for the
// newest data, so a new leader reaches the same result as the old one: whether the archive can be
// relied on and a base backup is due (due.go), and what pruning may delete (retention.go). alarm.go
// reports conflicts between timelines, and retirement.go resolves them on an operator's command.
package catalog
