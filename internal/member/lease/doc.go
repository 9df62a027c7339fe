// Package lease decides on the leader when a lease has expired, and answers keep-alives.
//
// From format 5 on, the leases of keys with a TTL are only on disk, and the log has their deadlines. The expirer finds those that are
// due. The Lessor runs the timers of all other leases, and the rest of this comment is about those.
//
// Every decision goes through the log, marked with the leader's term. If that term is over by the
// time a decision is applied, the state machine refuses it.
//
// A lease lives for at least its TTL after it was last granted or kept alive. In the log, a lease has a
// remaining time, which either runs or is paused. A new leader gives a paused lease all of that time,
// and deducts the store's running time (see package clock) from one that runs. A keep-alive succeeds
// only while the log has the lease paused at its full TTL, so it needs an entry only to get there.
// memory_record.go decides when the time starts to run again.
package lease
