package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"strings"
	"testing"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/interrupt"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
	"github.com/replkv/replkv/store/internal/index"
)

// shop is a store without a janitor, and a model of its items. Most of its revisions change several
// keys, of which only one stays live.
type shop struct {
	*leaseLog
	o      Options
	orders int
	items  map[string]string
	past   map[kv.Revision]map[string]string // the items after each revision that is not compacted
}

func newShop(t *testing.T, o Options) *shop {
	s := &shop{leaseLog: leaseLogOf(t, openWith(t, o)), o: o, items: map[string]string{}, past: map[kv.Revision]map[string]string{}}
	s.s.janitor.stop()
	return s
}

func (s *shop) restart() {
	if err := s.s.Close(); err != nil {
		s.t.Fatal(err)
	}
	s.s = openWith(s.t, s.o)
	s.s.janitor.stop()
}

func (s *shop) x() *index.Index { return s.s.eng.Load().index }

// change sets keys in one transaction, and deletes those that begin with a minus.
func (s *shop) change(keys ...string) {
	var txn kv.Txn
	for _, key := range keys {
		if deleted, ok := strings.CutPrefix(key, "-"); ok {
			txn.Then = append(txn.Then, kv.DeleteOp(kv.Key(deleted)))
			delete(s.items, deleted)
			continue
		}
		s.items[key] = fmt.Sprintf("%s %x", key, noise(s.index, 8))
		txn.Then = append(txn.Then, kv.SetOp(key, []byte(s.items[key])))
	}
	s.want(command.OK, 1, &command.Op{Kind: command.Txn, Txn: &txn})
}

// sell adds n orders. The other changes of their revisions sort before them, after them, or both.
func (s *shop) sell(n int) {
	for range n {
		s.orders++
		order := fmt.Sprint("order/", s.orders)
		switch s.orders % 4 {
		case 0:
			s.change("-draft/"+fmt.Sprint(s.orders-1), order, "total")
		case 1:
			s.change("cart", order)
		case 2:
			s.change(order, "total")
		case 3:
			s.change("cart", "draft/"+fmt.Sprint(s.orders), order)
		}
	}
}

// compact compacts the history, and then adds some that readers can ask for.
func (s *shop) compact() {
	s.want(command.OK, 1, &command.Op{Kind: command.Compact, Revision: uint64(s.s.State().Revision)})
	clear(s.past)
	for range 2 {
		s.past[s.s.State().Revision] = maps.Clone(s.items)
		s.change("cart", "total")
	}
}

func (s *shop) model() map[string]string {
	all := maps.Clone(s.items)
	for rev, items := range s.past {
		for key, value := range items {
			all[fmt.Sprint(key, " at ", rev)] = value
		}
	}
	return all
}

// read reads what model describes from a store.
func (s *shop) read(from *Store) map[string]string {
	all := map[string]string{}
	scan := func(rev kv.Revision, suffix string) {
		items, _, _, err := from.Scan(kv.All(), Page{Revision: rev})
		if err != nil {
			all["an error"+suffix] = err.Error()
		}
		for _, item := range items {
			all[item.Key+suffix] = string(item.Value)
		}
	}
	scan(0, "")
	for rev := range s.past {
		scan(rev, fmt.Sprint(" at ", rev))
	}
	return all
}

// TestRunsAgain cancels the jobs that remove history and collect garbage.
func TestRunsAgain(t *testing.T) {
	sweep.Heavy(t)
	type job struct {
		run      func(*index.Index, context.Context) error
		thorough bool // it leaves no row that is compacted
	}
	all := job{(*index.Index).Sweep, true}
	for _, c := range []struct {
		name string
		job
		every           int
		realSizes       bool
		before, between func(*shop)
	}{
		{name: "sweep", job: all, every: 3},
		{name: "sweep after a restart", job: all, every: 11, before: (*shop).restart},
		{name: "sweep with a restart between", job: all, every: 11, between: (*shop).restart},
		{name: "sweep with writes between", job: all, every: 11, between: func(s *shop) {
			s.change("order/6", "-order/9")
			s.sell(2)
			s.compact()
		}},
		{name: "sweep with real sizes", job: all, every: 331, realSizes: true},
		{name: "collector", every: 13, job: job{run: func(x *index.Index, ctx context.Context) error { return x.Reclaim(ctx, 64) }}},
		{name: "defragmentation", every: 13, job: job{func(x *index.Index, ctx context.Context) error { return x.Reclaim(ctx, 0) }, true}},
	} {
		t.Run(c.name, func(t *testing.T) {
			interrupt.Sweep(t, c.every, func(t *testing.T, steps *interrupt.Steps) interrupt.Job {
				s := newShop(t, Options{FS: disk.NewMem(), SmallPieces: !c.realSizes})
				s.sell(2)
				s.compact()
				if err := s.x().Sweep(t.Context()); err != nil { // the first removal after Open is a special case
					t.Fatal(err)
				}
				if s.sell(10); c.realSizes {
					s.sell(250) // enough for several batches
				}
				s.compact()
				if _, err := s.s.Flush(); err != nil {
					t.Fatal(err)
				}
				if c.before != nil {
					if _, err := s.x().Remove(t.Context(), s.x().Compacted(), true); err != nil {
						t.Fatal(err)
					}
					c.before(s)
				}
				return interrupt.Job{
					Run: func() error { return c.run(s.x(), steps.Context(t.Context())) },
					Between: func() {
						if c.between != nil {
							c.between(s)
						}
					},
					Restart: s.restart,
					Model:   s.model,
					Data: func() map[string]string {
						data := s.read(s.s)
						if c.thorough && data["an error"] == "" {
							if n := superseded(t, s.s); n > 0 {
								data["rows that were not removed"] = fmt.Sprint(n)
							}
						}
						return data
					},
				}
			})
		})
	}
}

// steppingReader takes a step before each piece of a stream.
type steppingReader struct {
	io.Reader
	steps *interrupt.Steps
	since int // bytes since the last step
}

func (r *steppingReader) Read(p []byte) (int, error) {
	const piece = 700
	if r.since == piece {
		if r.since = 0; r.steps.Take("a read of the stream") != nil {
			return 0, interrupt.ErrStep
		}
	}
	n, err := r.Reader.Read(p[:min(len(p), piece-r.since)])
	r.since += n
	return n, err
}

// TestRunsAgainTransfer breaks the stream of a state, or fails an operation on the receiver's disk.
// The sender changes its files before the next attempt.
func TestRunsAgainTransfer(t *testing.T) {
	sweep.Heavy(t)
	interrupt.Sweep(t, 7, func(t *testing.T, steps *interrupt.Steps) interrupt.Job {
		fs := faultfs.New(disk.NewMem())
		from, to := newShop(t, Options{FS: disk.NewMem(), SmallPieces: true}), newShop(t, Options{FS: fs, SmallPieces: true})
		to.change("outdated")
		from.sell(8)
		from.compact()
		// An error in an open engine or in CURRENT stops the store, so nothing runs again. See
		// TestDiskErrorPoints.
		fs.SetFault(func(op faultfs.Op) error {
			if strings.Contains(op.Path, tempPrefix) && !strings.Contains(op.Path, currentName) && op.Is(faultfs.Mutating, "") ||
				op.Is(faultfs.Rename, "") && strings.HasPrefix(path.Base(op.Path), enginePrefix) {
				return steps.Take(fmt.Sprintf("%+v", op))
			}
			return nil
		})
		return interrupt.Job{
			Run: func() error {
				in, err := to.s.Receive(&steppingReader{Reader: bytes.NewReader(streamFor(t, from.s, to.s)), steps: steps})
				if err != nil {
					return err
				}
				return to.s.Install(in)
			},
			Between: func() {
				if _, err := to.s.Get("outdated", 0); err != nil && to.s.State() != from.s.State() {
					t.Errorf("the receiver has neither state: %v", err)
				}
				from.sell(1)
				from.compact()
				if err := errors.Join(from.x().Sweep(t.Context()), to.s.Err()); err != nil {
					t.Fatal(err)
				}
			},
			Restart: to.restart,
			Model:   from.model,
			Data: func() map[string]string {
				data := from.read(to.s)
				if hasPartial(t, to.s) {
					data["temporary files"] = "left"
				}
				return data
			},
		}
	})
}
