package expiry

import (
	"bytes"
	"fmt"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/command"
)

// loss is how a leader has gone.
type loss int

const (
	planned loss = iota
	crashed
	restored
	converted // it has stopped or crashed before the leases of keys with a TTL were on disk
)

// mayAdd returns by how much the loss of a leader may extend a lease, according to
// docs/internals/requests.md.
func (r *run) mayAdd(l *lease, how loss, downtime time.Duration) time.Duration {
	onDisk := !l.granted && how != converted
	switch {
	case onDisk && how != restored:
		return rounding
	case how == planned:
		return downtime
	case how == converted: // the members of writeOldData do not record how long that has taken
		return downtime + ttls[0]
	case l.kept && !onDisk:
		return downtime + min(l.ttl, max(time.Minute, l.ttl/2))
	}
	return downtime + min(l.ttl, time.Minute)
}

// loseLeader runs a fault, starts the members that are down, and compares all of them with the
// model.
func (r *run) loseLeader(how loss, fault func()) {
	began := time.Now()
	fault()
	r.startAll()
	if how == restored {
		r.seen = r.db().Status().CompactedRevision
	}
	for l := range r.leases {
		l.earliest, l.latest = l.promised, l.latest.Add(r.mayAdd(l, how, time.Since(began)))
	}
	r.observe()
	r.compareItems()
}

func (r *run) crashLeader() { r.loseLeader(crashed, func() { r.c.Crash(r.leader()) }) }

func (r *run) stopLeader() { r.loseLeader(planned, func() { r.check(r.c.Stop(r.leader())) }) }

func (r *run) crashAll() {
	r.loseLeader(crashed, func() {
		for _, i := range r.c.Up() {
			r.c.Crash(i)
		}
		time.Sleep(pick(r, 0, 3*time.Second, 20*time.Second))
	})
}

// installSnapshot makes a follower miss calls that the log then drops, and lets it lead with the
// state that it receives.
func (r *run) installSnapshot() {
	r.through = r.leader()
	behind := (r.through + 1) % members
	missed := r.db().Status().LastLogIndex + 2
	r.c.Crash(behind)
	for range 8 {
		r.txn()
		r.pass(0, callTime)
	}
	leader := hook.Inspect(r.db())
	r.await("a truncated log", func() bool {
		r.pass(0, callTime)
		r.put(replkv.SetOp("filler", bytes.Repeat([]byte("x"), 4096)))
		leader.Snapshot()
		return leader.FirstIndex() > missed
	})
	r.startAll()
	r.await("an installed snapshot", func() bool { return hook.Inspect(r.c.DB(behind)).Installed() > 0 })
	r.loseLeader(planned, func() { r.check(r.c.Lead(behind)) })
}

// restore replaces the cluster with one that is bootstrapped from its backup.
func (r *run) restore() {
	r.loseLeader(restored, func() {
		var backup bytes.Buffer
		r.check(errorOf(r.db().Backup(r.ctx, &backup)))
		r.check(r.c.CheckEqual())
		r.check(r.c.Close())
		r.newCluster()
		for i := range members {
			r.check(r.c.Restore(i, bytes.NewReader(backup.Bytes())))
		}
	})
}

// rollOut restarts one member after the other with this release.
func (r *run) rollOut() {
	r.format = command.ServedFormat
	for i := range members {
		r.loseLeader(planned, func() { r.check(r.c.Stop(i)) })
	}
}

// upgrade stops all members, and starts them with this release.
func (r *run) upgrade() {
	r.loseLeader(converted, r.stopForUpgrade)
	r.awaitConversion()
}

func (r *run) stopForUpgrade() {
	for i := range members {
		r.check(r.c.Stop(i))
	}
	r.format = command.ServedFormat
}

// upgradeAndCrash has more leases than two entries convert, and crashes after the first of these
// entries.
func (r *run) upgradeAndCrash() {
	const txns, keys = 3, 800
	for i := range txns {
		var ops []replkv.Op
		for j := range keys {
			op := replkv.SetOp(fmt.Sprintf("crowd/%d/%03d", i, j), []byte("1"))
			op.TTL = 90 * time.Second
			ops = append(ops, op)
		}
		r.commit(ops...)
	}
	all := pick(r, false, true)
	r.loseLeader(converted, func() {
		r.stopForUpgrade()
		for i := range members {
			r.check(r.c.Open(i))
		}
		leader := r.awaitFirstConversion(txns * keys)
		if left := hook.Inspect(r.c.DB(leader)).LeasesInMemory(); left < keys {
			r.t.Fatalf("the crash comes too late: only %d leases are left to convert", left)
		}
		for i := range members {
			if all || i == leader {
				r.c.Crash(i)
			}
		}
	})
	r.awaitConversion()
	for i := range txns { // a sample is left to expire
		r.pass(0, callTime)
		r.commit(replkv.DeleteOp(replkv.Prefix(fmt.Sprintf("crowd/%d/", i)).After(fmt.Sprintf("crowd/%d/005", i))))
	}
}

// awaitFirstConversion returns the leader as soon as it has raised the format, and has fewer than
// these leases in memory.
func (r *run) awaitFirstConversion(leases int) (leader int) {
	for began := time.Now(); time.Since(began) < time.Minute; time.Sleep(latency / 2) {
		i, ok := r.c.LeaderNow()
		if ok && r.c.DB(i).Status().Format == r.format && hook.Inspect(r.c.DB(i)).LeasesInMemory() < leases {
			return i
		}
	}
	r.t.Fatal("no lease was converted")
	return 0
}

// awaitConversion waits until only leases from Grant are in memory.
func (r *run) awaitConversion() {
	granted := 0
	for l := range r.leases {
		if l.granted {
			granted++
		}
	}
	began := time.Now()
	r.await("the conversion", func() bool { return hook.Inspect(r.db()).LeasesInMemory() <= granted })
	if took := time.Since(began); took > 5*time.Second {
		r.t.Fatalf("leases have stayed in memory for %v", took)
	}
}
