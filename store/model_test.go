package store

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/kvmodel"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/internal/row"
)

// model is a simple implementation of the store. The real store must have the same data and return
// the same results.
type model struct {
	kvmodel.Model
	leases map[uint64]modelLease
	raised bool // the state has format 2
}

func newModel() *model {
	m := &model{Model: kvmodel.New(), leases: map[uint64]modelLease{}}
	m.LeaseKeys = modelLeaseKeys
	return m
}

// as returns a copy of the model at a given revision. The copy shares its history with m.
func (m *model) as(rev, compacted kv.Revision) *model {
	c := *m
	c.Rev, c.Compacted = rev, compacted
	return &c
}

type modelLease struct {
	generation, ttl, remaining uint64
	set                        kv.Revision // revision of the last Set with a TTL
}

// modelLeaseKeys is the maximum number of keys per lease in the model.
const modelLeaseKeys = 3

func modelLimits() limits {
	l := formatLimits
	l.leaseKeys, l.leaseKeys2 = modelLeaseKeys, modelLeaseKeys
	return l
}

func (m *model) mayAttach(key string, lease kv.LeaseID) command.OpStatus {
	if lease == 0 {
		return command.OK
	}
	if !m.Leases[lease] {
		return command.LeaseNotFound
	}
	on := m.On(lease)
	if len(on) >= modelLeaseKeys && !slices.ContainsFunc(on, func(it kv.Item) bool { return it.Key == key }) {
		return command.TooLarge
	}
	return command.OK
}

// applyLease applies a lease operation from the entry at index.
func (m *model) applyLease(op *command.Op, index, term uint64) command.OpResult {
	res := command.OpResult{Status: command.OK}
	l, there := m.leases[op.Lease]
	switch {
	case op.Kind == command.Grant && there:
		res.Status = command.Exists
	case op.Kind == command.Grant:
		m.leases[op.Lease], m.Leases[kv.LeaseID(op.Lease)] = modelLease{index, op.TTL, op.TTL, 0}, true
	case op.Term != 0 && op.Term != term:
		res.Status = command.Stale
	case !there:
		res.Status = command.LeaseNotFound
	case op.Term != 0 && op.Generation != l.generation:
		res.Status = command.Stale
	case op.Kind == command.Renew && op.TTL > l.ttl:
		res.Status = command.Invalid
	case op.Kind == command.Renew:
		l.remaining = op.TTL
		m.leases[op.Lease] = l
	default:
		delete(m.leases, op.Lease)
		res.Deleted = uint64(m.Revoke(kv.LeaseID(op.Lease)))
	}
	res.Revision = uint64(m.Rev)
	return res
}

func (m *model) holds(op *command.Op) bool {
	it, ok := m.At(string(op.Key), m.Rev)
	return !op.Conditional || op.IfRevision == 0 && !ok || ok && uint64(it.ModRevision) == op.IfRevision
}

func (m *model) apply(op *command.Op) command.OpResult {
	res := command.OpResult{Status: command.OK}
	key := string(op.Key)
	if !m.raised && op.Needs() == command.Format2 {
		return command.OpResult{Status: command.Invalid, Revision: uint64(m.Rev)}
	}
	switch op.Kind {
	case command.Raise:
		m.raised = true
	case command.Add:
		add := kv.AddOp(key, op.Delta)
		add.Lease, add.TTL = kv.LeaseID(op.Lease), millis(op.TTL)
		if done, err := m.Txn(&kv.Txn{Then: []kv.Op{add}}); err == nil {
			res = command.Added(done.Results[0].Sum)
		} else {
			res.Status = modelStatus[err]
		}
	case command.Set:
		if !m.holds(op) {
			res.Status = command.Conflict
			break
		}
		lease := m.LeaseOf(key, m.Rev+1, kv.LeaseID(op.Lease), op.KeepLease, millis(op.TTL))
		if res.Status = m.mayAttach(key, lease); res.Status != command.OK {
			break
		}
		if it, ok := m.At(key, m.Rev); ok && op.ReturnPrev {
			res.Prev = append(res.Prev, prevItem(it))
		}
		m.Rev++
		m.Put(key, op.Value, lease)
	case command.Delete, command.DeleteRange:
		if !m.holds(op) {
			res.Status = command.Conflict
			break
		}
		r := kv.Key(key)
		if op.Kind == command.DeleteRange {
			if r = kv.Between(key, string(op.To)); op.Open {
				r = kv.From(key)
			}
		}
		items := m.Scan(r, m.Rev, false)
		if op.MaxKeys > 0 && uint64(len(items)) > op.MaxKeys {
			res.Status = command.TooLarge
			break
		}
		if len(items) > 0 {
			m.Rev++
		}
		res.Deleted = uint64(len(items))
		for _, it := range items {
			m.Remove(it.Key)
			if op.ReturnPrev {
				res.Prev = append(res.Prev, prevItem(it))
			}
		}
	case command.Txn:
		res = m.txn(op.Txn)
	case command.Compact:
		switch rev := kv.Revision(op.Revision); {
		case rev <= m.Compacted:
			res.Status = command.Compacted
		case rev > m.Rev:
			res.Status = command.Future
		default:
			m.Compacted = rev
		}
	}
	res.Revision = uint64(m.Rev)
	return res
}

// syncOwn updates m.leases after an operation from the entry at index. A Set with a TTL creates or
// renews the key's own lease, and such a lease ends when it has no keys left.
func (m *model) syncOwn(index uint64) {
	m.Tidy()
	maps.DeleteFunc(m.leases, func(id uint64, _ modelLease) bool { return !m.Leases[kv.LeaseID(id)] })
	for id, own := range m.Own {
		if old := m.leases[uint64(id)]; old.set != own.Rev {
			ttl := command.Millis(own.TTL)
			m.leases[uint64(id)] = modelLease{index, ttl, ttl, own.Rev}
		}
	}
}

func prevItem(it kv.Item) command.PrevItem {
	return command.PrevItem{Key: []byte(it.Key), Value: it.Value,
		Create: uint64(it.CreateRevision), Mod: uint64(it.ModRevision), Version: uint64(it.Version), Lease: uint64(it.Lease)}
}

var keysPool = kvmodel.Keys

func randomOp(rng *rand.Rand, m *model) *command.Op {
	key := func() []byte { return []byte(keysPool[rng.IntN(len(keysPool))]) }
	rev := func() uint64 {
		if it, ok := m.At(string(key()), m.Rev); ok && rng.IntN(2) == 0 {
			return uint64(it.ModRevision)
		}
		return uint64(rng.IntN(int(m.Rev) + 1))
	}
	op := &command.Op{Key: key()}
	switch n := rng.IntN(100); {
	case n < 20:
		op.Kind, op.Key, op.Txn = command.Txn, nil, kvmodel.RandomTxn(rng, &m.Model, 1)
	case n < 28:
		op.Kind, op.Delta = command.Add, kvmodel.RandomDelta(rng)
	case n < 45:
		op.Kind = command.Set
	case n < 60:
		op.Kind, op.Conditional = command.Set, true
		if rng.IntN(2) == 0 {
			if it, ok := m.At(string(op.Key), m.Rev); ok {
				op.IfRevision = uint64(it.ModRevision)
			}
		} else {
			op.IfRevision = rev()
		}
	case n < 80:
		op.Kind, op.ReturnPrev = command.Delete, rng.IntN(2) == 0
		if rng.IntN(3) == 0 {
			op.Conditional, op.IfRevision = true, rev()
		}
	case n < 95:
		op.Kind, op.ReturnPrev = command.DeleteRange, rng.IntN(2) == 0
		op.To = key()
		if string(op.Key) > string(op.To) {
			op.Key, op.To = op.To, op.Key
		}
		if op.Open = rng.IntN(8) == 0; op.Open {
			op.To = nil
		}
		op.MaxKeys = uint64(rng.IntN(6))
	default:
		op.Kind, op.Key = command.Compact, nil
		op.Revision = uint64(rng.IntN(int(m.Rev) + 2))
	}
	if op.Kind == command.Set || op.Kind == command.Add {
		switch rng.IntN(6) {
		case 0, 1:
			op.Lease = randomLease(rng)
		case 2:
			op.TTL = command.Millis(kvmodel.RandomTTL(rng))
		}
	}
	if op.Kind == command.Set {
		op.KeepLease, op.ReturnPrev = rng.IntN(4) == 0, rng.IntN(3) == 0
		op.Value = fmt.Appendf(nil, "v%d", rng.IntN(1000))
		switch rng.IntN(10) {
		case 0:
			op.Value = nil
		case 1, 2, 3, 4:
			op.Value = kvmodel.RandomNumber(rng)
		}
	}
	return op
}

func randomLease(rng *rand.Rand) uint64 { return uint64(kvmodel.RandomLease(rng)) }

// randomLeaseOp returns a lease operation, either a user's or a leader's. A leader's operation may
// have the wrong term or generation.
func randomLeaseOp(rng *rand.Rand, m *model, term uint64) *command.Op {
	op := &command.Op{Lease: randomLease(rng)}
	l := m.leases[op.Lease]
	switch n := rng.IntN(10); {
	case n < 5:
		op.Kind, op.TTL = command.Grant, uint64(1000+rng.IntN(3000))
	case n < 7:
		op.Kind = command.Revoke
	case n < 8:
		op.Kind = command.Revoke
		op.Term, op.Generation = term-min(term-1, uint64(rng.IntN(2))), l.generation-min(l.generation, uint64(rng.IntN(2)))
	default:
		op.Kind, op.TTL = command.Renew, uint64(rng.IntN(4500))
		op.Term, op.Generation = term-min(term-1, uint64(rng.IntN(2))), l.generation-min(l.generation, uint64(rng.IntN(2)))
	}
	return op
}

var testSession = command.SessionID{1, 2, 3}

func encodeBatch(session command.SessionID, seq, low uint64, ops ...*command.Op) []byte {
	b := command.AppendBatchHeader(nil, session, seq, low, len(ops))
	for _, op := range ops {
		b = command.AppendOp(b, op)
	}
	return b
}

func encodeEntry(index uint64, batches ...[]byte) Entry {
	return Entry{Index: index, Term: 1 + index/100, Data: command.AppendEnvelope(nil,
		command.Envelope{TimeMillis: index * 10, Batches: batches})}
}

func openSessionEntry(index uint64) Entry {
	return encodeEntry(index, encodeBatch(command.NoSession, 0, 0,
		&command.Op{Kind: command.OpenSession, Session: testSession, Member: []byte("m"), Ordinal: 1, Starts: testStarts}))
}

func equalResult(got, want *command.BatchResult) bool {
	return string(command.AppendResult(nil, got)) == string(command.AppendResult(nil, want))
}

func equalItems(a, b []kv.Item) bool {
	return slices.EqualFunc(a, b, func(x, y kv.Item) bool { return sameItem(x, y) })
}

func sameItem(x, y kv.Item) bool {
	return x.Key == y.Key && string(x.Value) == string(y.Value) && x.CreateRevision == y.CreateRevision &&
		x.ModRevision == y.ModRevision && x.Version == y.Version && x.Lease == y.Lease
}

// script is a random history, along with the results that the model returned for it.
type script struct {
	entries []Entry
	want    [][]*command.BatchResult
	models  []*model                // after each entry; they share the history
	leases  []map[uint64]modelLease // after each entry
}

// Random histories raise the format at entry raiseAt, and to the first one with runs at runsAt, so that they cover each.
const raiseAt, runsAt = 30, 60

var (
	raiseOp = &command.Op{Kind: command.Raise, Format: command.Format2}
	runsOp  = &command.Op{Kind: command.Raise, Format: command.Format4}
)

func randomScript(rng *rand.Rand, entries int) *script {
	m := newModel()
	s := &script{}
	ok := command.OpResult{Status: command.OK, Revision: 1}
	s.entries = append(s.entries, openSessionEntry(1))
	for range s.entries {
		s.want = append(s.want, []*command.BatchResult{{Status: command.Applied, Ops: []command.OpResult{ok}}})
		s.models = append(s.models, newModel())
		s.leases = append(s.leases, nil)
	}
	seq, low := uint64(0), uint64(0)
	var lastRaw []byte
	var lastWant *command.BatchResult
	for range entries {
		index := uint64(len(s.entries)) + 1
		term := encodeEntry(index).Term
		var raws [][]byte
		var wants []*command.BatchResult
		if op := map[uint64]*command.Op{raiseAt: raiseOp, runsAt: runsOp}[index]; op != nil {
			raws = append(raws, command.Alone(op))
			wants = append(wants, &command.BatchResult{Status: command.Applied, Ops: []command.OpResult{m.apply(op)}})
			if op == runsOp {
				m.Session = testSession[:]
			}
		}
		for range 1 + rng.IntN(3) {
			if lastRaw != nil && rng.IntN(8) == 0 { // a retry must return the same result and have no effect
				raws, wants = append(raws, lastRaw), append(wants, lastWant)
				continue
			}
			seq++
			low = max(low, seq-min(seq, uint64(1+rng.IntN(20))))
			res := &command.BatchResult{Status: command.Applied}
			var ops []*command.Op
			for range rng.IntN(6) {
				if rng.IntN(4) == 0 {
					op := randomLeaseOp(rng, m, term)
					ops = append(ops, op)
					res.Ops = append(res.Ops, m.applyLease(op, index, term))
					continue
				}
				op := randomOp(rng, m)
				ops = append(ops, op)
				res.Ops = append(res.Ops, m.apply(op))
				m.syncOwn(index)
			}
			lastRaw, lastWant = encodeBatch(testSession, seq, low, ops...), res
			raws, wants = append(raws, lastRaw), append(wants, res)
		}
		s.entries = append(s.entries, encodeEntry(index, raws...))
		s.leases = append(s.leases, maps.Clone(m.leases))
		s.want = append(s.want, wants)
		s.models = append(s.models, m.as(m.Rev, m.Compacted))
	}
	return s
}

// TestMetamorphic applies a random history in groups of random size. Between the groups, it may
// remove history, flush, reopen or crash the store, or move the data to another store via a
// checkpoint. The results must match the model's.
func TestMetamorphic(t *testing.T) {
	sweep.Heavy(t)
	seeds := sweep.Size(6, 100)
	if testing.Short() {
		seeds = 4
	}
	base := sweep.Seed()
	for i := range seeds {
		seed := uint64(i) // half of the seeds are the same in every run
		if i >= seeds/2 {
			seed = base + uint64(i)
		}
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			t.Parallel()
			rng := rand.New(rand.NewPCG(seed, 1))
			s := randomScript(rng, 150)
			runMetamorphic(t, rng, s)
		})
	}
}

// TestGrouping applies the same history to two stores: in a single call to one, and entry by entry
// to the other. Both must end up with the same data and the same chain.
func TestGrouping(t *testing.T) {
	rng := rand.New(rand.NewPCG(7, 7))
	s := randomScript(rng, 300)
	whole := openLimited(t, vfs.NewMem(), modelLimits())
	single := openLimited(t, vfs.NewMem(), modelLimits())
	if _, err := whole.Apply(s.entries); err != nil {
		t.Fatal(err)
	}
	for i := range s.entries {
		if _, err := single.Apply(s.entries[i : i+1]); err != nil {
			t.Fatal(err)
		}
	}
	if whole.State() != single.State() {
		t.Fatalf("states differ:\n%+v\n%+v", whole.State(), single.State())
	}
}

func openMem(t *testing.T, fs vfs.FS) *Store {
	t.Helper()
	return openWith(t, Options{FS: fs})
}

// openLimited opens a store with the given limits and Options.SmallPieces.
func openLimited(t *testing.T, fs vfs.FS, l limits) *Store {
	t.Helper()
	return openWith(t, Options{FS: fs, limits: l, SmallPieces: true})
}

func openWith(t *testing.T, o Options) *Store {
	t.Helper()
	o.MemTableBytes, o.CacheBytes, o.OnFatal = 256<<10, 1<<20, func(err error) { t.Errorf("fatal: %v", err) }
	s, err := Open("state", o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

func runMetamorphic(t *testing.T, rng *rand.Rand, sc *script) {
	runHistory(t, rng, sc, func(s *Store, m *model) { checkReads(t, rng, s, m) })
}

// runHistory applies the script piece by piece. Between the pieces, it calls check, and may remove
// history, reopen the store, crash it, or move its data.
func runHistory(t *testing.T, rng *rand.Rand, sc *script, check func(s *Store, m *model)) {
	fs := vfs.NewCrashableMem()
	s := openLimited(t, fs, modelLimits())
	durable := uint64(0)
	for next := 0; next < len(sc.entries); {
		n := min(1+rng.IntN(12), len(sc.entries)-next)
		got, err := s.Apply(sc.entries[next : next+n])
		if err != nil {
			t.Fatal(err)
		}
		for i, r := range got {
			for j, b := range r.Batches {
				if !equalResult(b, sc.want[next+i][j]) {
					t.Fatalf("entry %d batch %d:\n got %+v\nwant %+v", next+i, j, b, sc.want[next+i][j])
				}
			}
		}
		next += n
		checkLeases(t, s, sc.leases[next-1])
		m := sc.models[next-1]
		check(s, m)
		switch rng.IntN(8) {
		case 0:
			if err := s.Sweep(); err != nil {
				t.Fatal(err)
			}
			if n := superseded(t, s); n > 0 {
				t.Fatalf("%d unneeded rows are left", n)
			}
			check(s, m)
		case 1:
			if durable, err = s.Flush(); err != nil || durable != s.State().Index {
				t.Fatalf("flush: %d, %v; applied %d", durable, err, s.State().Index)
			}
		case 2:
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
			s = openLimited(t, fs, modelLimits())
			durable = s.State().Index
			if int(durable) != next {
				t.Fatalf("after Close the applied index is %d, want %d", durable, next)
			}
		case 3: // crash: lose unsynced data, then apply it again
			fs = disk.CrashWith(fs, vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(101), RNG: rng})
			s.Close()
			s = openLimited(t, fs, modelLimits())
			at := s.State().Index
			if at < durable || at > uint64(next) {
				t.Fatalf("after a crash the applied index is %d; durable was %d, applied %d", at, durable, next)
			}
			durable, next = at, int(at)
			if next > 0 {
				checkLeases(t, s, sc.leases[next-1])
			}
		case 4:
			s = moveByCheckpoint(t, s, &fs)
			durable = s.State().Index
			check(s, m)
		case 5: // drop cached keys that have not been used recently
			forget(t, s)
			check(s, m)
		case 6: // this may end in the middle of a merge
			arrange(t, s, 1+rng.IntN(6))
			forget(t, s)
			forget(t, s)
			check(s, m)
		}
	}
}

// forget drops the cached keys that have not been used since the last call.
func forget(t *testing.T, s *Store) {
	t.Helper()
	e, err := s.acquire()
	if err != nil {
		t.Fatal(err)
	}
	defer e.Release()
	e.index.TestHooks().PretendFull()
	if err := e.index.Write(); err != nil {
		t.Fatal(err)
	}
}

// moveByCheckpoint streams s to a new store on a different file system.
func moveByCheckpoint(t *testing.T, s *Store, fs **vfs.MemFS) *Store {
	t.Helper()
	c, err := s.Checkpoint()
	if err != nil {
		t.Fatal(err)
	}
	*fs = vfs.NewCrashableMem()
	to := openLimited(t, *fs, s.opts.limits)
	r := c.Reader([16]byte{9})
	counted := &countingReader{r: r}
	in, err := to.Receive(counted)
	if err != nil {
		t.Fatal(err)
	}
	if counted.n != c.Info([16]byte{9}).Bytes {
		t.Fatalf("the stream has %d bytes, but Info says %d", counted.n, c.Info([16]byte{9}).Bytes)
	}
	if err := to.Install(in); err != nil {
		t.Fatal(err)
	}
	if to.State() != s.State() {
		t.Fatalf("installed %+v, want %+v", to.State(), s.State())
	}
	if err := errors.Join(r.Close(), c.Close(), s.Close()); err != nil {
		t.Fatal(err)
	}
	return to
}

type countingReader struct {
	r interface{ Read([]byte) (int, error) }
	n int64
}

func (c *countingReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n += int64(n)
	return n, err
}

// checkLeases checks that readers see the same leases as in the model, and that ended leases have
// not left any rows behind.
func checkLeases(t *testing.T, s *Store, want map[uint64]modelLease) {
	t.Helper()
	got := s.Leases()
	if len(got) != len(want) || s.LeaseCount() != len(want) {
		t.Fatalf("leases %+v, want %+v", got, want)
	}
	for _, l := range got {
		w := want[uint64(l.ID)]
		if l.Generation != w.generation || l.TTL != millis(w.ttl) || l.Remaining != millis(w.remaining) {
			t.Fatalf("lease %+v, want %+v", l, w)
		}
	}
	e, err := s.acquire()
	if err != nil {
		t.Fatal(err)
	}
	defer e.Release()
	ids := []kv.LeaseID{0, 1, 2, 3, 4, 5}
	for id := range want {
		ids = append(ids, kv.LeaseID(id))
	}
	for _, id := range ids {
		keys, err := storedKeys(e.DB, id)
		if err != nil {
			t.Fatal(err)
		}
		i := slices.IndexFunc(got, func(l Lease) bool { return l.ID == id })
		if i < 0 && len(keys) > 0 {
			t.Fatalf("lease %d has ended, but still has the keys %q", id, keys)
		}
		if i >= 0 && (got[i].Keys != uint64(len(keys)) || got[i].KeyBytes != uint64(len(strings.Join(keys, ""))) || len(keys) > modelLeaseKeys) {
			t.Fatalf("lease %+v has the keys %q", got[i], keys)
		}
	}
}

func checkReads(t *testing.T, rng *rand.Rand, s *Store, m *model) {
	checkReadTxn(t, rng, s, m)
	t.Helper()
	for range 4 {
		key := keysPool[rng.IntN(len(keysPool))]
		want, ok := m.At(key, m.Rev)
		got, err := s.Get(key, 0)
		if ok != (err == nil) || err != nil && !errors.Is(err, kv.ErrNotFound) || ok && !sameItem(got, want) {
			t.Fatalf("Get(%q) at %d = %+v, %v; want %+v, %v", key, m.Rev, got, err, want, ok)
		}
		rev := kv.Revision(1 + rng.IntN(int(m.Rev)))
		got, err = s.Get(key, rev)
		want, ok = m.At(key, rev)
		if rev < m.Compacted {
			if !errors.Is(err, kv.ErrCompacted) {
				t.Fatalf("Get(%q) at compacted %d: %v", key, rev, err)
			}
		} else if ok != (err == nil) || ok && !sameItem(got, want) {
			t.Fatalf("Get(%q) at %d = %+v, %v; want %+v, %v (compacted %d)", key, rev, got, err, want, ok, m.Compacted)
		}
	}
	from, to := keysPool[rng.IntN(len(keysPool))], keysPool[rng.IntN(len(keysPool))]
	if from > to {
		from, to = to, from
	}
	r := kv.Between(from, to)
	if rng.IntN(3) == 0 {
		r = kv.From(from)
	}
	rev := max(m.Compacted, kv.Revision(1+rng.IntN(int(m.Rev))), 1)
	p := Page{Revision: rev, Reverse: rng.IntN(2) == 0, Limit: rng.IntN(4)}
	got, _, more, err := s.Scan(r, p)
	want := m.Scan(r, rev, p.Reverse)
	wantMore := p.Limit > 0 && len(want) > p.Limit
	if wantMore {
		want = want[:p.Limit]
	}
	if err != nil || !equalItems(got, want) || more != wantMore {
		t.Fatalf("Scan(%v, %+v) =\n%+v, more %v, %v; want\n%+v, more %v", r, p, got, more, err, want, wantMore)
	}
}

// checkReadTxn checks that ReadTxn returns the same result as the model.
func checkReadTxn(t *testing.T, rng *rand.Rand, s *Store, m *model) {
	t.Helper()
	txn := kvmodel.RandomTxn(rng, &m.Model, 1)
	dropWrites(txn)
	if !txn.ReadOnly() {
		t.Fatalf("%v is not read-only", txn)
	}
	past := m.as(m.Rev, m.Compacted) // a copy without the items newer than Rev, because the model would take them for the transaction's own changes
	past.Keys = maps.Clone(m.Keys)
	for key, items := range past.Keys {
		past.Keys[key] = slices.DeleteFunc(slices.Clone(items), func(it kv.Item) bool { return it.ModRevision > m.Rev })
	}
	want := past.txn(txn)
	got, err := s.ReadTxn(txn)
	switch {
	case errors.Is(err, kv.ErrTooLarge) && want.Status == command.TooLarge:
	case err != nil || want.Status != command.OK || string(command.AppendTxnResult(nil, &got)) != string(want.Response) || got.Revision != m.Rev:
		t.Fatalf("%v at %d:\n got %+v, %v\nwant %+v", txn, m.Rev, got, err, want)
	}
}

func dropWrites(t *kv.Txn) {
	for _, branch := range []*[]kv.Op{&t.Then, &t.Else} {
		*branch = slices.DeleteFunc(*branch, func(op kv.Op) bool { return op.Kind != kv.OpGet && op.Kind != kv.OpTxn })
		for _, op := range *branch {
			if op.Txn != nil {
				dropWrites(op.Txn)
			}
		}
	}
}

// storedKeys returns the keys that any row attaches to a lease, even if the lease has ended.
func storedKeys(db pebble.Reader, id kv.LeaseID) (keys []string, err error) {
	r := leaseReader{from: db}
	defer r.close()
	l, _, err := r.find(id, leaseSpaces...)
	if err != nil {
		return nil, err
	}
	if l.first != "" {
		keys = append(keys, l.first)
	}
	for k := range row.Keys(db, row.HeldKey(id, ""), row.HeldKey(id+1, ""), &err) {
		keys = append(keys, string(k[row.NumberKeyLen:]))
	}
	return keys, err
}
