package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// shredder writes incompressible values, and remembers those that it has replaced or deleted.
type shredder struct {
	*timedLog
	random *rand.Rand
	live   map[string][]byte
	dead   [][]byte
}

func newShredder(t *testing.T, seed uint64, o Options) *shredder {
	return &shredder{
		timedLog: newTimedLog(t, o, command.NewestFormat),
		random:   rand.New(rand.NewPCG(seed, 0)),
		live:     map[string][]byte{},
	}
}

func (s *shredder) set(key string, size int) {
	s.forget(key)
	s.live[key] = noise(uint64(len(s.entries)), size)
	s.want(command.OK, untimed, &command.Op{Kind: command.Set, Key: []byte(key), Value: s.live[key]})
}

func (s *shredder) delete(key string) {
	s.forget(key)
	s.at(untimed, &command.Op{Kind: command.Delete, Key: []byte(key)})
}

func (s *shredder) forget(key string) {
	if value, ok := s.live[key]; ok {
		s.dead = append(s.dead, value)
		delete(s.live, key)
	}
}

// compact returns the values that have left the history.
func (s *shredder) compact() [][]byte {
	s.at(untimed, &command.Op{Kind: command.Compact, Revision: uint64(s.s.State().Revision)})
	return slices.Clone(s.dead)
}

func (s *shredder) must(_ any, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// churn writes values that Pebble keeps in its tables, and others that it keeps in value files.
func (s *shredder) churn(writes int) {
	for range writes {
		key := fmt.Sprint("k", s.random.IntN(300))
		switch n := s.random.IntN(100); {
		case n == 0:
			s.must(s.s.Flush())
		case n < 10:
			s.delete(key)
		case n < 50:
			s.set(key, 40)
		default:
			s.set(key, 200+s.random.IntN(2000))
		}
	}
}

// leaks counts the values that a backup would contain.
func (s *shredder) leaks(values [][]byte) (n int) {
	c, err := s.s.Checkpoint()
	s.must(c, err)
	r := c.Reader([16]byte{})
	defer c.Close()
	defer r.Close()
	files, err := io.ReadAll(r)
	s.must(files, err)
	for _, value := range values {
		if bytes.Contains(files, value[8:32]) {
			n++
		}
	}
	return n
}

func (s *shredder) checkErased(values [][]byte) {
	s.t.Helper()
	if n := s.leaks(values); n > 0 {
		s.t.Errorf("the files contain %d of %d dead values", n, len(values))
	}
	for key, want := range s.live {
		if item, err := s.s.Get(key, 0); err != nil || !bytes.Equal(item.Value, want) {
			s.t.Fatalf("%s has a wrong value: %v", key, err)
		}
	}
	if n := s.leaks(slices.Collect(maps.Values(s.live))); n < len(s.live)*9/10 {
		s.t.Errorf("the search finds only %d of %d live values, so it proves nothing", n, len(s.live))
	}
}

// TestEraseLeavesNoDeadValue mixes the usual garbage collection, views that outlast the history, and
// value files that newer history shares.
func TestEraseLeavesNoDeadValue(t *testing.T) {
	for seed := range uint64(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := newShredder(t, seed, Options{SmallPieces: seed%4 == 0})
				for range 4 {
					view, err := s.s.View(0)
					s.must(view, err)
					if s.random.IntN(2) == 0 {
						view.Close()
					}
					s.churn(s.random.IntN(300))
					s.compact()
					time.Sleep(time.Duration(s.random.IntN(3)) * roundDelay)
					if s.random.IntN(2) == 0 {
						_, _ = s.s.Erase(t.Context(), 0) // it fails if the view needs a dead value
					}
					view.Close()
					s.churn(s.random.IntN(100))
					dead := s.compact()
					s.churn(s.random.IntN(20))
					s.must(s.s.Erase(t.Context(), 0))
					s.checkErased(dead)
				}
			})
		})
	}
}

func TestEraseWithoutGarbageCopiesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShredder(t, 1, Options{})
		s.churn(2000)
		s.compact()
		s.must(s.s.Erase(t.Context(), 0))
		e := s.s.eng.Load()
		before := e.TablesCreated()
		s.must(s.s.Erase(t.Context(), 0))
		if n := e.TablesCreated() - before; n > 0 {
			t.Errorf("the second erasure has written %d tables", n)
		}
	})
}

func TestEraseFailsWhileAViewNeedsTheValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShredder(t, 1, Options{})
		s.churn(200)
		s.set("password", 200)
		view, err := s.s.View(0)
		s.must(view, err)
		s.delete("password")
		dead := s.compact()
		if _, err := s.s.Erase(t.Context(), 0); err == nil {
			t.Error("Erase has returned nil")
		}
		s.must(view.Get("password"))
		s.must(nil, view.Close())
		s.must(s.s.Erase(t.Context(), 0))
		s.checkErased(dead)
	})
}

// TestEraseResumes cancels each call after its first segment, and writes new garbage between the calls.
func TestEraseResumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShredder(t, 1, Options{SmallPieces: true})
		s.churn(200)
		dead := s.compact()
		e := s.s.eng.Load()
		var next uint64
		for calls := 1; ; calls++ {
			ctx, cancel := s.s.janitor.bind(t.Context())
			from, turn := next, s.s.janitor.turnFor(ctx, e)
			err := e.index.Erase(ctx, &next, func(step func() error) error {
				if next > from {
					return context.Canceled
				}
				return turn(step)
			})
			cancel()
			if err == nil && calls > 2 {
				break
			}
			if !errors.Is(err, context.Canceled) || calls > 200 {
				t.Fatalf("call %d returns %v", calls, err)
			}
			s.churn(1)
			s.compact()
		}
		s.checkErased(dead)
	})
}

// TestEraseCopiesDoNotCountForTheQuota has slow compactions, during which the files have each value twice.
// The writes beside it compress well, so they take little of the quota.
func TestEraseCopiesDoNotCountForTheQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := faultfs.New(disk.NewMem())
		s, err := Open("state", Options{FS: fs, MemTableBytes: 16 << 20}) // a write stall would stop virtual time
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		l := leaseLogOf(t, s)
		before := fill(t, l, 40, 50_000)
		l.do(1, &command.Op{Kind: command.Delete, Key: []byte("k000007")})
		l.do(1, &command.Op{Kind: command.Compact, Revision: uint64(l.s.State().Revision)})
		l.do(1, &command.Op{Kind: command.Set, Key: []byte("zeros"), Value: make([]byte, 1<<20)})
		fs.SetFault(faultfs.Slow(time.Second, faultfs.Of(faultfs.Sync, ".sst")))
		erased := make(chan error, 1)
		go func() {
			_, err := l.s.Erase(t.Context(), 0)
			erased <- err
		}()
		var counted, onDisk int64
		for len(erased) == 0 {
			counted = max(counted, liveSize(t, l.s))
			onDisk = max(onDisk, l.s.MeasuredSize())
			l.do(1, &command.Op{Kind: command.Set, Key: []byte("zeros"), Value: make([]byte, 20_000)})
			time.Sleep(100 * time.Millisecond)
		}
		if err := <-erased; err != nil || counted > before*5/4 || onDisk < before*3/2 {
			t.Errorf("a state of %d bytes has grown to %d, of which %d have counted; Erase returns %v", before, onDisk, counted, err)
		}
	})
}

func TestEraseStopsAtDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShredder(t, 1, Options{OnDamage: func() {}})
		s.churn(100)
		s.compact()
		e := s.s.eng.Load()
		e.damage.Store(new(fmt.Errorf("%w: planted", kv.ErrCorrupt)))
		before := e.TablesCreated()
		if _, err := s.s.Erase(t.Context(), 0); !errors.Is(err, kv.ErrCorrupt) || e.TablesCreated() > before {
			t.Errorf("Erase returns %v, and has written %d tables", err, e.TablesCreated()-before)
		}
	})
}
