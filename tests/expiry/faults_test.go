package expiry

import (
	"bytes"
	"fmt"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/codec/command"
)

// loss is how a leader has gone.
type loss int

const (
	planned loss = iota
	crashed
	restored
)

// mayAdd returns by how much the loss of a leader may extend a lease, according to
// docs/internals/requests.md.
func (r *run) mayAdd(l *lease, how loss, downtime time.Duration) time.Duration {
	onDisk := r.format >= command.Format5 && !l.granted
	switch {
	case onDisk && r.wallClock && how != restored:
		return rounding
	case how == planned:
		return downtime
	case l.kept && !onDisk:
		return downtime + min(l.ttl, max(time.Minute, l.ttl/2))
	case r.format < command.Format4:
		return downtime + min(l.ttl, max(time.Minute, l.ttl/10))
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

// restore replaces the cluster with one that is founded from its backup.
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

// rollOut restarts each member with the release of a format.
func (r *run) rollOut(format replkv.Format) {
	r.release = format
	for i := range members {
		r.loseLeader(planned, func() { r.check(r.c.Stop(i)) })
	}
}

// upgrade raises the format to that of the release. That must not change the time of any lease.
func (r *run) upgrade() {
	r.check(r.db().Upgrade(r.ctx))
	r.awaitConversion()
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
		r.pass(0, callTime)
	}
	leader := r.leader()
	victims := pick(r, []int{leader}, r.c.Up())
	r.loseLeader(crashed, func() {
		db := r.c.DB(leader)
		done := make(chan error, 1)
		go func() { done <- db.Upgrade(r.ctx) }()
		inMemory := hook.Inspect(db).LeasesInMemory
		for began := time.Now(); r.format < r.release && inMemory() >= txns*keys; time.Sleep(latency / 2) {
			if time.Since(began) > time.Minute {
				r.t.Fatalf("no lease was converted; Upgrade returns %v", <-done)
			}
		}
		if r.format < r.release && inMemory() < keys {
			r.t.Fatalf("the crash comes too late: only %d leases are left to convert", inMemory())
		}
		for _, i := range victims {
			r.c.Crash(i)
		}
		<-done // the crash may have interrupted it
	})
	r.awaitConversion()
	for i := range txns { // a sample is left to expire
		r.pass(0, callTime)
		r.commit(replkv.DeleteOp(replkv.Prefix(fmt.Sprintf("crowd/%d/", i)).After(fmt.Sprintf("crowd/%d/005", i))))
	}
}

// awaitConversion waits until only leases from Grant are in memory, if the release has format 5.
func (r *run) awaitConversion() {
	r.format = r.release
	if r.format < command.Format5 {
		return
	}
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
