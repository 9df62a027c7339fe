// Package lease runs the timers for all leases on the leader, and decides when a lease has expired.
// Every decision goes through the log, marked with the leader's term. If that term is over by the
// time a decision is applied, the state machine refuses it.
//
// A lease lives for at least its TTL after it was last granted or kept alive. A new leader does not
// know when that was. It therefore gives each lease the remaining time that is recorded in the log,
// counted from the moment when the new leader can serve requests. To make this work, the leader
// occasionally records the remaining times in the log (see stepOf). If the log contains less than
// the full TTL, a keep-alive does not succeed until the full TTL has been recorded again.
package lease
