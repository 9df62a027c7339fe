// Package failover tests how long writes pause when a cluster loses its leader.
//
// It takes the leader away in virtual time: by a kill, Close, Shutdown, silence, a rejected port or
// a dead process behind a proxy, and also in a busy process. With REPLKV_EXHAUSTIVE=1 and -v, it
// prints the median and the longest pause of 50 failovers of each kind.
package failover
