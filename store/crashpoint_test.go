package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

const crashEntries = 60

// crashHistory is the scenario's log, along with the state after each entry in a store that never
// crashed.
type crashHistory struct {
	entries []Entry // entries[i] has index i+1
	states  []State // states[i] is the state after index i
	whole   *Store
	sum     [32]byte // hash of all items at the end
}

func newCrashHistory(t *testing.T) *crashHistory {
	h := &crashHistory{whole: openMem(t, disk.NewMem())}
	rng := rand.New(rand.NewPCG(11, 0))
	h.states = append(h.states, h.whole.State())
	for i := uint64(1); i <= crashEntries; i++ {
		e := openSessionEntry(i)
		if i > 1 {
			key := fmt.Appendf(nil, "k%02d", rng.IntN(20))
			ops := []*command.Op{{Kind: command.Set, Key: key, Value: fmt.Appendf(nil, "%0400d", i)}}
			if i%4 == 0 {
				ops = append(ops, &command.Op{Kind: command.Delete, Key: fmt.Appendf(nil, "k%02d", rng.IntN(20))})
			}
			e = encodeEntry(i, encodeBatch(testSession, i, i-1, ops...))
		}
		h.entries = append(h.entries, e)
		if _, err := h.whole.Apply([]Entry{e}); err != nil {
			t.Fatal(err)
		}
		h.states = append(h.states, h.whole.State())
	}
	var err error
	if h.sum, _, err = h.whole.HashAt(h.whole.State().Revision); err != nil {
		t.Fatal(err)
	}
	return h
}

// pair consists of two stores on one disk. Store a applies entries and sends a snapshot to store b.
type pair struct {
	h  *crashHistory
	fs *faultfs.FS
	// durable is the highest index that each store had confirmed as durable before the crash.
	durable map[string]uint64
	fatal   map[string]*atomic.Int32
	open    []*Store
}

func newPair(h *crashHistory, fs disk.FS) *pair {
	return &pair{h: h, fs: faultfs.New(fs), durable: map[string]uint64{},
		fatal: map[string]*atomic.Int32{"a": {}, "b": {}}}
}

func (p *pair) store(name string, fs disk.FS) (*Store, error) {
	s, err := Open("m/"+name, Options{FS: fs, CacheBytes: 1 << 20, MemTableBytes: 128 << 10,
		OnFatal: func(error) { p.fatal[name].Add(1) }})
	if err == nil {
		p.open = append(p.open, s)
	}
	return s, err
}

// told records that the store has confirmed that its data is durable up to index.
func (p *pair) told(name string, index uint64) {
	if !p.fs.Crashed() {
		p.durable[name] = index
	}
}

var errCrashed = errors.New("crashed")

// run runs the scenario until it is complete, the machine crashes or an error occurs. It then
// closes the stores.
func (p *pair) run() error {
	var a, b *Store
	var c *Checkpoint
	var in *Incoming
	apply := func(s *Store, to uint64) (err error) {
		for from := s.State().Index; from < to && err == nil; from = s.State().Index {
			_, err = s.Apply(p.h.entries[from:min(to, from+7)])
		}
		return err
	}
	flush := func(name string, s *Store) error {
		index, err := s.Flush()
		if err == nil {
			p.told(name, index)
		}
		return err
	}
	end := func(name string, s *Store) error {
		err := s.Close()
		if err == nil {
			p.told(name, s.State().Index)
		}
		return err
	}
	steps := []func() error{
		func() error { return disk.MkdirAll(p.fs, "m") },
		func() (err error) { a, err = p.store("a", p.fs); return err },
		func() error { return errors.Join(apply(a, 30), flush("a", a)) },
		func() (err error) { b, err = p.store("b", p.fs); return err },
		func() error { return errors.Join(apply(b, 10), flush("b", b), apply(a, 40), apply(b, 15)) },
		func() (err error) { c, err = a.Checkpoint(); return err },
		func() (err error) { p.told("a", c.State.Index); return apply(a, 45) },
		func() (err error) { in, err = b.Receive(c.Reader([16]byte{})); return err },
		func() (err error) { err = b.Install(in); return err },
		func() error { p.told("b", c.State.Index); return c.Close() },
		func() error { return errors.Join(apply(b, 50), flush("b", b)) },
		func() error { return errors.Join(apply(a, crashEntries), end("a", a)) },
		func() (err error) { a, err = p.store("a", p.fs); return err },
		func() error { return errors.Join(end("a", a), end("b", b)) },
	}
	var err error
	for _, step := range steps {
		if err = step(); err == nil && p.fs.Crashed() {
			err = errCrashed
		}
		if err != nil {
			break
		}
	}
	for _, s := range p.open {
		s.Close() // even after a crash
	}
	p.open = nil
	return err
}

// survives reopens both stores after the crash. Each must be in the exact state that followed one
// of the entries in the history, and must contain everything that was durable. survives then
// replays the remaining entries.
func (p *pair) survives(left disk.FS) error {
	defer func() { p.open = nil }()
	if err := disk.MkdirAll(left, "m"); err != nil {
		return err
	}
	for _, name := range []string{"a", "b"} {
		s, err := p.store(name, left)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		err = p.whole(s, p.durable[name])
		if err = errors.Join(err, s.Close()); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// recovers copies a store after the crash without opening it first, as replkv.Recover does. The copy
// must be as complete as the store.
func (p *pair) recovers(left disk.FS, name string) error {
	if p.durable[name] == 0 { // the store may not exist yet
		return nil
	}
	c, err := Stopped("m/"+name, Options{FS: left})
	if err != nil {
		return err
	}
	r := c.Reader([16]byte{})
	defer r.Close()
	s, _, err := Restore("copy", Options{FS: disk.NewMem(), CacheBytes: 1 << 20, MemTableBytes: 128 << 10}, r)
	if err != nil {
		return err
	}
	return errors.Join(p.whole(s, p.durable[name]), s.Close())
}

func (p *pair) whole(s *Store, durable uint64) error {
	st := s.State()
	if st.Index < durable {
		return fmt.Errorf("the applied index is %d, but %d was durable", st.Index, durable)
	}
	if st != p.h.states[st.Index] {
		return fmt.Errorf("state %+v, should be %+v", st, p.h.states[st.Index])
	}
	got, _, err := s.HashAt(st.Revision)
	if err != nil {
		return err
	}
	want, _, err := p.h.whole.HashAt(st.Revision)
	if err != nil {
		return err
	}
	if got != want {
		return fmt.Errorf("wrong items at index %d", st.Index)
	}
	if _, err := s.Apply(p.h.entries[st.Index:]); err != nil {
		return err
	}
	if got, _, err = s.HashAt(s.State().Revision); err != nil || got != p.h.sum || s.State() != p.h.states[crashEntries] {
		return fmt.Errorf("after the replay the data differs, %v", err)
	}
	return nil
}

// pairs runs the scenario many times, each time with a crash after a different operation. For each
// crash, it tries several outcomes for the data that had not been synced. It returns the number of
// outcomes that were wrong at the first crash that had any.
func pairs(t *testing.T, fault faultfs.Fault, most int) (wrong int) {
	t.Helper()
	h := newCrashHistory(t)
	n := countPair(t, h)
	by, crashes := stride(n, most), 0
	first := by / 2
	for k := first; k <= n && wrong == 0; k += by {
		mem := disk.NewMem()
		p := newPair(h, mem)
		p.fs.SetFault(fault)
		var left []disk.FS
		crash := func() {
			for seed := range uint64(3) {
				left = append(left, disk.Crash(mem, seed*1000+uint64(k)))
			}
		}
		p.fs.CrashAfter(k, crash)
		if err := p.run(); err != nil && !p.fs.Crashed() {
			t.Fatalf("crash after %d: error before the crash: %v", k, err)
		}
		if !p.fs.Crashed() { // fewer operations than in the first run
			crash()
		}
		for seed, fs := range left {
			crashes++
			if fault == nil {
				if err := errors.Join(p.recovers(fs, "a"), p.recovers(fs, "b")); err != nil {
					t.Errorf("crash %d after operation %d: recover: %v", seed, k, err)
				}
			}
			if err := p.survives(fs); err != nil {
				wrong++
				if fault == nil {
					t.Errorf("crash %d after operation %d: %v", seed, k, err)
				}
			}
		}
	}
	t.Logf("%d operations; crash points every %d operations, starting at %d; %d crashes, %d with lost data", n, by, first, crashes, wrong)
	return wrong
}

func countPair(t *testing.T, h *crashHistory) int {
	t.Helper()
	p := newPair(h, disk.NewMem())
	if err := p.run(); err != nil {
		t.Fatal(err)
	}
	if p.fs.Ops() == 0 {
		t.Fatal("no operation")
	}
	return p.fs.Ops()
}

func crashPoints() int {
	if testing.Short() {
		return 12
	}
	return 24
}

// stride returns the step size for a loop over n operations, chosen so that the loop tests at most
// the given number of them. An exhaustive run tests all operations.
func stride(n, most int) int {
	if sweep.Exhaustive() {
		return 1
	}
	return max(1, (n+most-1)/most)
}

// TestCrashPoints checks that a crash after any disk operation leaves each store with a complete
// state that includes everything that was durable. It also recovers each store from its files.
func TestCrashPoints(t *testing.T) {
	sweep.Heavy(t)
	pairs(t, nil, crashPoints())
}

// TestCrashPointsDetectSkippedSync checks that TestCrashPoints would notice a missing Sync.
func TestCrashPointsDetectSkippedSync(t *testing.T) {
	sweep.Heavy(t)
	for name, lie := range map[string]func(faultfs.Op) bool{
		"tables":    faultfs.Of(faultfs.Sync, ".sst"),
		"manifest":  faultfs.Of(faultfs.Sync, "MANIFEST"),
		"CURRENT":   faultfs.Of(faultfs.Sync, "CURRENT"),
		"directory": faultfs.Of(faultfs.SyncDir, "m/b"),
	} {
		t.Run(name, func(t *testing.T) {
			if pairs(t, faultfs.Fail(faultfs.ErrSkip, lie), 30) == 0 {
				t.Error("a disk that ignores syncs was not noticed")
			}
		})
	}
}

// TestDiskErrorPoints makes the disk fail, either once or permanently, at a selection of
// operations. An exhaustive run tests every operation. OnFatal must be called at most once,
// nothing may hang, and all data must still be there once the disk works again.
func TestDiskErrorPoints(t *testing.T) {
	sweep.Heavy(t)
	h := newCrashHistory(t)
	n := countPair(t, h)
	by := stride(n, crashPoints()/2)
	first := 1 + by/2
	failed := 0
	for _, cause := range []syscall.Errno{syscall.EIO, syscall.ENOSPC} {
		for k := first; k <= n; k += by {
			for name, when := range map[string]func(faultfs.Op) bool{"once": faultfs.Window(k, 1), "for good": faultfs.From(k)} {
				mem := disk.NewMem()
				p := newPair(h, mem)
				p.fs.SetFault(faultfs.Fail(cause, when))
				if err := p.run(); err != nil {
					failed++
					if !errors.Is(err, cause) && !errors.Is(err, ErrEngineLeft) {
						t.Errorf("%v %s at %d: %v", cause, name, k, err)
					}
				}
				for store, fatal := range p.fatal {
					if fatal.Load() > 1 {
						t.Errorf("%v %s at %d: OnFatal of %s called %d times", cause, name, k, store, fatal.Load())
					}
				}
				if err := p.survives(disk.Crash(mem, uint64(k))); err != nil {
					t.Errorf("%v %s at %d, then a crash: %v", cause, name, k, err)
				}
			}
		}
	}
	t.Logf("%d operations; faults every %d operations, starting at %d; %d runs returned an error", n, by, first, failed)
	if failed == 0 {
		t.Error("no error was ever returned")
	}
}
