// Package lease decides on the leader when a lease has expired, and answers keep-alives. A lease
// ends only when that decision is in the raft log.
//
// The package has two engines, because leases have two uses:
//
//   - Leases from Grant hold locks and sessions. They are few and are kept alive often, so a
//     keep-alive should cost no write. The leader times them in memory (memory_*.go).
//   - Each key with a TTL has a lease too, which the field Own marks. There can be millions, and
//     few are ever kept alive, so they should cost no memory, and no time in an election. They
//     are timed on disk (disk_*.go).
//
// Both engines propose their work in rounds. A round takes at most one raft entry, and its size is
// limited, so that writes continue while many leases expire. Its work is the number of its leases,
// plus the keys that it deletes. The log measures leases in running time, which includes the
// downtime that counts against keys with a TTL (see command.Clock).
//
// # Requests
//
// Every member has one [Leases], which starts and stops both engines (leases.go). [Calls] combines
// concurrent callers into one request (calls.go). The request goes to the leader, which passes each
// lease to its engine (ask.go). A request is either a keep-alive or a look, which only reads the
// remaining time. Each engine has its own lane, a pair of Calls for those two kinds, so that the
// keep-alive of a lock does not queue behind a read or a commit for a key with a TTL.
//
// Under a new leader, calls wait until the keys that expired before its term are gone (overdue.go).
//
// # Leases in memory
//
// The [Lessor] has a timer for each lease (memory_lessor.go, memory_timers.go), and proposes a
// decision when a timer fires (memory_rounds.go). Each decision contains the leader's term. If that
// term is over by the time the decision is applied, the state machine refuses it.
//
// A lease lives for at least its TTL after it was last granted or kept alive. In the log, a lease
// has a remaining time, which either runs or is paused. A new leader gives a paused lease all of
// that time, and deducts the running time from a lease that runs. A keep-alive succeeds only while
// the log has the lease paused at its full TTL, so it needs a raft entry only to get there.
// memory_record.go decides when the time starts to run again.
//
// A lease is idle if it has had no keep-alive in this term, and no decision about it is open. The
// Lessor keeps only a small timer for an idle lease (memory_idle.go).
//
// Data from below format 5 also has the leases of keys with a TTL in memory. The Lessor moves them to
// the disk, and times them until then (memory_format4.go).
//
// # Leases on disk
//
// Such a lease is a row in the state, and another row in an index of deadlines. It never pauses, so
// each keep-alive is committed (disk_requests.go). The index is sorted by class, and then by
// deadline. A class is a bucket of similar TTLs: those that have the same number of bits in
// milliseconds. Class 0 has the leases whose time does not run yet.
//
// The expirer remembers a position in each class (disk_class.go). It reads the classes in turn, and
// proposes to end the leases that are due (disk_expirer.go). Apply checks each deadline again, so a
// stale proposal cannot end a lease early.
//
// The expirer waits beyond a deadline if the store itself has kept callers waiting:
//
//   - A stall is the time that a slow entry took from its proposal until it was applied. For a
//     while, the class ends its leases that much later, up to a limit (disk_class.go).
//   - An expiry block holds back the leases that become due while keep-alives are being committed,
//     because their own keep-alives may be queued behind that commit (disk_expiryblock.go).
//   - The expirer spares a lease, which means that it skips the lease, while its keep-alive waits
//     for free space on the disk (disk_spare.go).
//
// A class is behind while more of its leases are due than fit into a round. The [Pacer] of each
// member then slows the writes that add to that class (disk_pacer.go).
package lease
