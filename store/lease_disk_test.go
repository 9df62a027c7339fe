package store

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/internal/row"
	"github.com/replkv/replkv/store/leasetable"
)

// timedLog applies entries of term 1 that tell the time, and keeps them.
type timedLog struct {
	t       *testing.T
	s       *Store
	entries []Entry
	results []Result
	seq     uint64
}

// untimed is the time of an entry without a tenure.
const untimed = 0

func newTimedLog(t *testing.T, o Options, format kv.Format) *timedLog {
	o.FS = disk.NewMem()
	l := &timedLog{t: t, s: openWith(t, o)}
	l.apply(openSessionEntry(1))
	l.at(untimed, &command.Op{Kind: command.Raise, Format: format})
	return l
}

func (l *timedLog) apply(e Entry) command.OpResult {
	l.t.Helper()
	res, err := l.s.Apply([]Entry{e})
	if err != nil {
		l.t.Fatal(err)
	}
	l.entries = append(l.entries, e)
	l.results = append(l.results, res[0])
	return res[0].Batches[0].Ops[0]
}

func (l *timedLog) at(millis uint64, op *command.Op) command.OpResult {
	l.t.Helper()
	env := command.Envelope{Batches: [][]byte{command.Alone(op)}}
	if !slices.Contains([]command.Kind{command.Raise, command.Renew, command.Expire, command.Extend}, op.Kind) {
		l.seq++
		env.Batches[0] = encodeBatch(testSession, l.seq, l.seq-1, op)
	}
	if millis != untimed {
		env.Tenure = command.Tenure{Term: 1, Millis: millis}
	}
	return l.apply(Entry{Index: uint64(len(l.entries) + 1), Term: 1, Data: command.AppendEnvelope(nil, env)})
}

func (l *timedLog) want(status command.OpStatus, millis uint64, op *command.Op) {
	l.t.Helper()
	if res := l.at(millis, op); res.Status != status {
		l.t.Fatalf("%v at %d ms has the status %d, want %d", op.Kind, millis, res.Status, status)
	}
}

// leaseOf returns the zero lease if the key does not exist, or has none.
func (l *timedLog) leaseOf(key string) leasetable.Lease {
	l.t.Helper()
	item, err := l.s.Get(key, 0)
	if err != nil && !errors.Is(err, kv.ErrNotFound) {
		l.t.Fatal(err)
	}
	found, err := l.s.LeaseRows().Find([]kv.LeaseID{item.Lease})
	if err != nil {
		l.t.Fatal(err)
	}
	return found[0]
}

func ttlOp(key string, millis uint64) *command.Op {
	return &command.Op{Kind: command.Set, Key: []byte(key), TTL: millis}
}

func expireOp(l leasetable.Lease) *command.Op {
	return &command.Op{Kind: command.Expire, Lease: uint64(l.ID), Deadline: l.Deadline().At}
}

func convertOp(l leasetable.Lease, remaining uint64) *command.Op {
	return &command.Op{Kind: command.Renew, Lease: uint64(l.ID), Term: 1, Generation: l.Generation, TTL: remaining}
}

func TestExpireEndsOnlyWhatIsDue(t *testing.T) {
	l := newTimedLog(t, Options{}, command.Format5)
	l.want(command.OK, untimed, ttlOp("k", 1000))
	l.want(command.Stale, untimed, expireOp(l.leaseOf("k")))
	l.want(command.Stale, 50_000, expireOp(l.leaseOf("k"))) // starts its time
	started := l.leaseOf("k")
	l.want(command.Stale, 51_000, expireOp(started))
	l.want(command.OK, 51_000, &command.Op{Kind: command.Extend, Lease: uint64(started.ID)})
	l.want(command.Stale, 52_000, expireOp(l.leaseOf("k")))
	l.want(command.Stale, 52_001, expireOp(started))
	l.want(command.Stale, 52_001, convertOp(started, 0))
	l.want(command.OK, 52_001, expireOp(l.leaseOf("k")))
	l.want(command.LeaseNotFound, 52_001, expireOp(started))

	l.want(command.OK, 52_001, grantOp(7))
	l.want(command.Stale, 1<<40, &command.Op{Kind: command.Expire, Lease: 7})
	l.want(command.Stale, 1<<40, &command.Op{Kind: command.Extend, Lease: 7})
}

func TestOnlyGrantsHaveALimit(t *testing.T) {
	few := formatLimits
	few.leases = 16
	l := newTimedLog(t, Options{limits: few}, command.Format4)
	for i := range few.leases {
		l.want(command.OK, 1, ttlOp(fmt.Sprint(i), 1000))
	}
	recreate := &command.Op{Kind: command.Recreate, Lease: 99, TTL: 1000}
	l.want(command.Invalid, 1, recreate)
	l.want(command.Full, 1, ttlOp("more", 1000))
	l.want(command.OK, 1, &command.Op{Kind: command.Raise, Format: command.Format5})
	for id := range uint64(17) {
		l.want(command.OK, 1, grantOp(1+id))
	}
	l.want(command.Full, 1, grantOp(98))
	l.want(command.OK, 1, ttlOp("more", 1000))
	l.want(command.OK, 1, recreate)
	l.want(command.Exists, 1, grantOp(99))
}

// TestNewLeaseAvoidsOneOnDisk takes the ID that the next Set would draw, before and after the
// filter covers it.
func TestNewLeaseAvoidsOneOnDisk(t *testing.T) {
	l := newTimedLog(t, Options{}, command.Format5)
	for _, key := range []string{"first", "second"} {
		a := applier{st: l.s.State(), writer: testSession}
		taken := a.ttlLeaseID(uint64(a.st.Revision)+1, 0)
		l.want(command.OK, 1, &command.Op{Kind: command.Recreate, Lease: taken, TTL: 5000})
		l.want(command.OK, 1, ttlOp(key, 1000))
		if got := l.leaseOf(key); uint64(got.ID) == taken {
			t.Errorf("%s has taken over the lease %+v", key, got)
		}
	}
}

// TestGoldenFormat5 records the rows of leases in every state, and with the state row, the hash of
// their effects.
func TestGoldenFormat5(t *testing.T) {
	l := newTimedLog(t, Options{}, command.Format4)
	for _, key := range []string{"in memory", "converted", "set again"} {
		l.want(command.OK, 100, ttlOp(key, 60_000))
	}
	l.want(command.OK, 200, &command.Op{Kind: command.Raise, Format: command.Format5})
	l.want(command.OK, 300, convertOp(l.leaseOf("converted"), 59_800))
	for _, key := range []string{"set again", "kept alive", "leaves", "expires"} {
		l.want(command.OK, 400, ttlOp(key, 1000))
	}
	l.want(command.OK, 500, &command.Op{Kind: command.Extend, Lease: uint64(l.leaseOf("kept alive").ID)})
	l.want(command.OK, 600, leasedOp("stays", uint64(l.leaseOf("leaves").ID)))
	l.want(command.OK, 700, &command.Op{Kind: command.Delete, Key: []byte("leaves")})
	l.want(command.OK, 800, &command.Op{Kind: command.Recreate, Lease: 77, TTL: command.MaxLongLeaseTTL, Remaining: 300})
	l.want(command.OK, 900, leasedOp("imported", 77))
	l.want(command.OK, 1401, expireOp(l.leaseOf("expires")))
	l.want(command.OK, untimed, ttlOp("unstarted", 1000))
	checkLeaseRows(t, l.s)

	var g golden
	st := l.s.State()
	g.add("state", st.append(nil))
	if back, err := decodeState(st.append(nil)); err != nil || back != st {
		t.Errorf("the state came back as %+v, %v", back, err)
	}
	_, sum, err := l.s.HashLeases()
	g.add("hash of the leases", sum[:])
	for _, space := range []byte{row.SpaceLease, row.SpaceHeld, row.SpaceDiskLease, row.SpaceDeadline} {
		for key, value := range row.All(l.s.eng.Load().DB, []byte{space}, []byte{space + 1}, &err) {
			g.add(hex.EncodeToString(key), value)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	g.check(t, "format5")
}

// checkLeaseRows checks that the items, the leases, the index and the counts agree.
func checkLeaseRows(t *testing.T, s *Store) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	items, _, _, err := s.Scan(kv.All(), Page{})
	must(err)
	attached := map[kv.LeaseID][]string{}
	for _, item := range items {
		if item.Lease != 0 {
			attached[item.Lease] = append(attached[item.Lease], item.Key)
		}
	}
	inner := &s.LeaseTable
	listed := map[leasetable.Listing]bool{}
	for class := range leasetable.Classes {
		must(s.LeaseRows().Deadlines(leasetable.Deadline{Class: class}, func(l leasetable.Listing) bool {
			listed[l] = true
			return true
		}))
	}
	frozen, err := s.LeaseRows().Freeze()
	must(err)
	defer frozen.Close()
	leases, err := frozen.Page(0, 1000)
	must(err)
	if n := len(leases); n != s.LeaseCount() || n != len(s.Leases()) || n != inner.Len()+len(listed) {
		t.Fatalf("%d leases have rows, %d are counted, %d are in memory, and %d have a deadline", n, s.LeaseCount(), inner.Len(), len(listed))
	}
	for _, l := range leases {
		keys, _, err := s.LeaseKeys(l.ID)
		must(err)
		stored, err := storedKeys(s.eng.Load().DB, l.ID)
		must(err)
		if !slices.Equal(keys, attached[l.ID]) || len(stored) != len(keys) || l.Keys != uint64(len(keys)) {
			t.Fatalf("lease %+v has the keys %q and the rows %q, want %q", l, keys, stored, attached[l.ID])
		}
		from := ""
		for _, want := range append(keys, "") {
			if next, err := s.NextLeaseKey(l.ID, from); next != want || err != nil {
				t.Fatalf("of the keys %q, %q is the next from %q: %v", keys, next, from, err)
			}
			from = want + "\x00"
		}
		delete(attached, l.ID)
		if _, inMemory := inner.Get(l.ID); inMemory == listed[leasetable.Listing{Deadline: l.Deadline(), Keys: l.Keys, KeyBytes: l.KeyBytes}] {
			t.Fatalf("lease %+v is in memory: %v; the index has %v", l, inMemory, listed)
		}
	}
	if len(attached) > 0 {
		t.Fatalf("these keys have lost their leases: %v", attached)
	}
}

func (l *timedLog) randomOp(r *rand.Rand) *command.Op {
	key := func() string { return fmt.Sprint("k", r.IntN(5)) }
	ttl := uint64(1000 << r.IntN(3))
	some := l.leaseOf(key())
	if r.IntN(4) == 0 {
		some = leasetable.Lease{ID: kv.LeaseID(1 + r.IntN(2))}
	}
	id := uint64(some.ID)
	steps := []kv.Op{kv.DeleteOp(kv.Key(key())), {Kind: kv.OpSet, Range: kv.Key(key()), Lease: some.ID}, {Kind: kv.OpSet, Range: kv.Key(key()), TTL: millis(ttl)}}
	r.Shuffle(len(steps), reflect.Swapper(steps))
	ops := []*command.Op{
		ttlOp(key(), ttl),
		leasedOp(key(), id),
		leasedOp(key(), id),
		grantOp(id),
		expireOp(some),
		convertOp(some, 500),
		{Kind: command.Delete, Key: []byte(key())},
		{Kind: command.Add, Key: []byte(key()), TTL: ttl},
		{Kind: command.Extend, Lease: id},
		{Kind: command.Revoke, Lease: id},
		{Kind: command.Recreate, Lease: id, TTL: ttl, Remaining: 500},
		{Kind: command.Txn, Txn: &kv.Txn{Then: steps}},
	}
	return ops[r.IntN(len(ops))]
}

// TestLeasesDoNotDependOnBatches applies a random log entry by entry, and again in large Pebble
// batches with restarts.
func TestLeasesDoNotDependOnBatches(t *testing.T) {
	for seed := range sweep.Size[uint64](10, 200) {
		seed += sweep.Seed()
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			l := newTimedLog(t, Options{}, command.Format4)
			for step := range uint64(300) {
				if step == 30 {
					l.want(command.OK, untimed, &command.Op{Kind: command.Raise, Format: command.Format5})
				}
				now := 200 * step
				if r.IntN(8) == 0 {
					now = untimed
				}
				l.at(now, l.randomOp(r))
				checkLeaseRows(t, l.s)
			}
			o := Options{FS: disk.NewMem()}
			other := openWith(t, o)
			for some := range slices.Chunk(l.entries, 3+r.IntN(40)) {
				results, err := other.Apply(some)
				if err != nil || !reflect.DeepEqual(results, l.results[some[0].Index-1:][:len(some)]) {
					t.Fatalf("the entries from %d on have other results: %v", some[0].Index, err)
				}
				if r.IntN(5) == 0 {
					if err := other.Close(); err != nil {
						t.Fatal(err)
					}
					other = openWith(t, o)
				}
				checkLeaseRows(t, other)
			}
			_, want, errWant := l.s.HashLeases()
			_, got, errGot := other.HashLeases()
			if err := errors.Join(errWant, errGot); err != nil || got != want || other.State() != l.s.State() {
				t.Errorf("the states differ: %v", err)
			}
		})
	}
}

// TestLostLeaseRowsAreNoticed removes the rows of a lease behind the store's back.
func TestLostLeaseRowsAreNoticed(t *testing.T) {
	l := newTimedLog(t, Options{OnDamage: func() {}}, command.Format5)
	l.want(command.OK, 1, ttlOp("k", 1000))
	x := l.leaseOf("k")
	for _, key := range [][]byte{appendDeadlineKey(nil, x.Deadline()), row.NumberKey(row.SpaceDiskLease, uint64(x.ID))} {
		_, before, errBefore := l.s.HashLeases()
		errDelete := l.s.eng.Load().DB.Delete(key, pebble.NoSync)
		_, after, errAfter := l.s.HashLeases()
		if err := errors.Join(errBefore, errDelete, errAfter); err != nil || before == after {
			t.Errorf("the hash does not cover the row %x: %v", key, err)
		}
	}
	deletion := encodeBatch(testSession, l.seq+1, l.seq, &command.Op{Kind: command.Delete, Key: []byte("k")})
	if _, err := l.s.Apply([]Entry{encodeEntry(l.s.State().Index+1, deletion)}); !errors.Is(err, kv.ErrCorrupt) {
		t.Errorf("the deletion of the key has returned %v", err)
	}
}

// FuzzDiskLeaseRows checks that the decoders refuse a row, or return what can be written and listed
// again.
func FuzzDiskLeaseRows(f *testing.F) {
	l := leaseRow{Lease: Lease{ID: 7, TTL: time.Minute, Remaining: time.Second, Keys: 1, KeyBytes: 1}, first: "k", onDisk: true}
	f.Add(l.appendKey(nil), l.appendValue(nil))
	f.Add(appendDeadlineKey(nil, l.listing().Deadline), appendListing(nil, l.listing()))
	f.Fuzz(func(t *testing.T, key, value []byte) {
		if listing, err := decodeListing(key, value); err != nil {
			checkError(t, err)
		} else if back := appendDeadlineKey(nil, listing.Deadline); !bytes.Equal(back[1:], key[1:]) {
			t.Errorf("the key came back as %x", back)
		}
		l, err := decodeLeaseRow(key, value)
		if err != nil {
			checkError(t, err)
			return
		}
		back, err := decodeLeaseRow(l.appendKey(nil), l.appendValue(nil))
		if err != nil || back != l || l.listing().Class >= leasetable.Classes {
			t.Errorf("%+v came back as %+v, %v", l, back, err)
		}
	})
}

func TestOnlyAShortKeyIsInTheRowOfItsLease(t *testing.T) {
	l := newTimedLog(t, Options{}, command.Format5)
	for i, c := range []struct{ size, inRow int }{{128, 128}, {129, 0}} {
		key := string(bytes.Repeat([]byte("k"), c.size))
		now := uint64(1 + 5000*i)
		l.want(command.OK, now, ttlOp(key, 1000))
		lease := l.leaseOf(key)
		var stored leaseRow
		err := l.s.readLeases(func(r *leaseReader) (err error) {
			stored, _, err = r.findIn(row.SpaceDiskLease, lease.ID)
			return err
		})
		if err != nil || len(stored.first) != c.inRow {
			t.Errorf("the row has %d bytes of a key of %d: %v", len(stored.first), c.size, err)
		}
		if res := l.at(now+2000, expireOp(lease)); res.Deleted != 1 {
			t.Errorf("the expiry of a key of %d bytes: %+v", c.size, res)
		}
	}
}
