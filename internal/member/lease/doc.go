// Package lease runs the timers for all leases on the leader, and decides when a lease has expired.
// Every decision goes through the log, marked with the leader's term. If that term is over by the
// time a decision is applied, the state machine refuses it.
//
// A lease lives for at least its TTL after it was last granted or kept alive. In the log, a lease has a
// remaining time, which either runs or is paused. A new leader gives a paused lease all of that time,
// and deducts the store's running time (see package clock) from one that runs. A keep-alive succeeds
// only while the log has the lease paused at its full TTL, so it needs an entry only to get there.
// record.go decides when the time starts to run again.
package lease
