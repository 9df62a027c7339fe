package store

import (
	"testing"
	"time"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
)

// stamped applies an entry of a term with the fields of env, and with op unless that is nil.
func (l *leaseLog) stamped(term uint64, env command.Envelope, op *command.Op) {
	l.t.Helper()
	if op != nil && op.Term != 0 {
		env.Batches = [][]byte{command.Alone(op)}
	} else if op != nil {
		l.seq++
		env.Batches = [][]byte{encodeBatch(testSession, l.seq, l.seq-1, op)}
	}
	l.index = l.s.State().Index + 1
	if _, err := l.s.Apply([]Entry{{Index: l.index, Term: term, Data: command.AppendEnvelope(nil, env)}}); err != nil {
		l.t.Fatal(err)
	}
}

func logOfFormat(t *testing.T, o Options, format kv.Format) *leaseLog {
	l := leaseLogOf(t, openWith(t, o))
	l.index++
	if _, err := l.s.Apply([]Entry{encodeEntry(l.index, command.Alone(&command.Op{Kind: command.Raise, Format: format}))}); err != nil {
		t.Fatal(err)
	}
	return l
}

func TestRunningTime(t *testing.T) {
	set := &command.Op{Kind: command.Set, Key: []byte("k"), TTL: 100_000}
	const renew, second = command.Renew, 1000
	steps := []struct {
		why          string
		term, stamp  uint64 // of the entry, and of its tenure
		led          uint64
		kind         command.Kind
		remaining    uint64 // of a Renew
		left, legacy uint64 // in seconds, at format 4 and below
	}{
		{why: "a key counts from its own entry", term: 1, stamp: 1, led: 50 * second, kind: command.Set, left: 100, legacy: 100},
		{why: "any entry advances the time", term: 1, stamp: 1, led: 60 * second, left: 90, legacy: 100},
		{why: "an entry was overtaken", term: 1, stamp: 1, led: 55 * second, left: 90, legacy: 100},
		{why: "a tenure of another term says nothing", term: 2, stamp: 1, led: 500 * second, left: 90, legacy: 100},
		{why: "a new leader goes on", term: 2, stamp: 2, led: 5 * second, left: 85, legacy: 100},
		{why: "a keep-alive", term: 2, stamp: 2, led: 6 * second, kind: renew, remaining: 100 * second, left: 100, legacy: 100},
		{why: "it has paused the lease", term: 2, stamp: 2, led: 30 * second, left: 100, legacy: 100},
		{why: "a shorter time without a tenure", term: 2, kind: renew, remaining: 70 * second, left: 70, legacy: 70},
		{why: "it has left the lease paused", term: 2, stamp: 2, led: 40 * second, left: 70, legacy: 70},
		{why: "a shorter time with a tenure", term: 2, stamp: 2, led: 41 * second, kind: renew, remaining: 60 * second, left: 60, legacy: 60},
		{why: "it has made the time run", term: 3, stamp: 3, led: 20 * second, left: 40, legacy: 60},
		{why: "the time is over", term: 3, stamp: 3, led: 1 << 63, left: 0, legacy: 60},
	}
	for _, format := range []kv.Format{command.Format3, command.Format4} {
		o := Options{FS: disk.NewMem()}
		l := logOfFormat(t, o, format)
		for _, step := range steps {
			var op *command.Op
			if step.kind == command.Set {
				op = set
			} else if step.kind == renew {
				x := l.s.Leases()[0]
				op = &command.Op{Kind: renew, Lease: uint64(x.ID), Term: step.term, Generation: x.Generation, TTL: step.remaining}
			}
			l.stamped(step.term, command.Envelope{Tenure: command.Tenure{Term: step.stamp, Millis: step.led}}, op)
			if err := l.s.Close(); err != nil {
				t.Fatal(err)
			}
			l.s = openWith(t, o)
			want := time.Duration(step.left) * time.Second
			if format < command.Format4 {
				want = time.Duration(step.legacy) * time.Second
			}
			if got := l.s.Leases()[0].Remaining; got < want || got > want+time.Millisecond {
				t.Fatalf("format %d, %s: %v are left, want %v", format, step.why, got, want)
			}
		}
	}
}

// TestFirstRevision checks that only the first command after a bootstrap raises the revision, and
// only from format 4 on.
func TestFirstRevision(t *testing.T) {
	const bootstrapped, first = 1 + command.BootstrapGap, 5 * command.BootstrapGap
	for format, want := range map[kv.Format]kv.Revision{command.Format3: bootstrapped, command.Format4: first} {
		o := Options{FS: disk.NewMem()}
		l := logOfFormat(t, o, format)
		l.stamped(1, command.Envelope{FirstRevision: first}, nil)
		if err := l.s.Bootstrap(nil, nil); err != nil {
			t.Fatal(err)
		}
		if err := l.s.Close(); err != nil {
			t.Fatal(err)
		}
		l.s = openWith(t, o)
		l.stamped(3, command.Envelope{FirstRevision: first}, nil)
		l.stamped(3, command.Envelope{FirstRevision: 2 * first}, nil)
		if st := l.s.State(); st.Revision != want || st.Compacted != want {
			t.Errorf("format %d: revision %d, compacted %d, want %d", format, st.Revision, st.Compacted, want)
		}
	}
}

func TestSpaceForGrants(t *testing.T) {
	few := formatLimits
	few.leases = 16
	for format, room := range map[kv.Format]uint64{command.Format3: 0, command.Format4: 1} {
		l := logOfFormat(t, Options{FS: disk.NewMem(), limits: few}, format)
		for i := range few.leases {
			l.want(command.OK, 1, &command.Op{Kind: command.Set, Key: []byte{byte(i)}, TTL: 1000})
		}
		l.want(command.Full, 1, &command.Op{Kind: command.Set, Key: []byte("more"), TTL: 1000})
		for i := range room {
			l.want(command.OK, 1, grantOp(1+i))
		}
		l.want(command.Full, 1, grantOp(99))
	}
}
