package replkvcertmagic_test

import (
	"context"
	"iter"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/replkv/replkv"
	replkvcertmagic "github.com/replkv/replkv/contrib/certmagic"
	"github.com/replkv/replkv/kv"
)

// troubled is a store whose reads can be slow, outdated or unanswered.
type troubled struct {
	kv.Store
	lag    time.Duration // of a linearizable read, and until the copy has a write
	silent atomic.Bool   // no read is answered

	losesOrders atomic.Bool  // the transaction that saves an order fails
	stuck       atomic.Int64 // if not 0, the copy has this revision for one more read

	mu     sync.Mutex
	writes []write
}

type write struct {
	at  time.Time
	rev kv.Revision
}

func (s *troubled) Txn(ctx context.Context, t kv.Txn) (kv.TxnResult, error) {
	if s.losesOrders.Load() && len(t.Then) == 3 {
		return kv.TxnResult{}, kv.ErrNoLeader
	}
	res, err := s.Store.Txn(ctx, t)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil && len(t.Then) > 0 {
		s.writes = append(s.writes, write{time.Now(), res.Revision})
	}
	return res, err
}

// await delays a read, and returns the revision that it sees, or 0 for the newest.
func (s *troubled) await(ctx context.Context, o kv.ReadOptions) (kv.Revision, error) {
	local := o.Local || o.AtLeast > 0
	if !local || s.silent.Load() {
		for end := time.Now().Add(s.lag); s.silent.Load() || time.Now().Before(end); {
			select {
			case <-time.After(10 * time.Millisecond):
			case <-ctx.Done():
				return 0, ctx.Err()
			}
			if time.Since(end) > 10*time.Second {
				return 0, kv.ErrNoLeader
			}
		}
		return 0, nil
	}
	if rev := s.stuck.Swap(0); rev > 0 {
		return kv.Revision(rev), nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.writes {
		if time.Since(w.at) < s.lag {
			return w.rev - 1, nil
		}
	}
	return 0, nil
}

func options[O interface{ ApplyGet(*kv.ReadOptions) }](opts []O) (o kv.ReadOptions) {
	for _, opt := range opts {
		opt.ApplyGet(&o)
	}
	return o
}

func (s *troubled) Get(ctx context.Context, key string, opts ...kv.GetOption) (kv.Item, error) {
	rev, err := s.await(ctx, options(opts))
	if err != nil {
		return kv.Item{}, err
	}
	return s.Store.Get(ctx, key, append(opts, kv.AtRevision(rev))...)
}

func (s *troubled) Revision(ctx context.Context, opts ...kv.ReadOption) (kv.Revision, error) {
	rev, err := s.await(ctx, options(opts))
	if err != nil {
		return 0, err
	}
	return s.Store.Revision(ctx, append(opts, kv.AtRevision(rev))...)
}

func (s *troubled) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	var o kv.ScanOptions
	for _, opt := range opts {
		opt.ApplyScan(&o)
	}
	rev, err := s.await(ctx, o.ReadOptions)
	if err != nil {
		return func(yield func(kv.Item, error) bool) { yield(kv.Item{}, err) }
	}
	if rev > 0 {
		opts = append(opts, kv.AtRevision(rev))
	}
	return s.Store.Scan(ctx, r, opts...)
}

// onTroubled returns the Storage of a member whose linearizable reads take lag.
func onTroubled(c *servers, lag time.Duration) (*replkvcertmagic.Storage, *troubled) {
	store := &troubled{Store: c.DB(0), lag: lag}
	return replkvcertmagic.New(replkv.SubStore(store, "caddy/")), store
}

// onSlowMember returns the Storage of a member whose disk is slow.
func onSlowMember(t *testing.T, c *servers, lag time.Duration) *replkvcertmagic.Storage {
	_, err := c.DB(0).Set(t.Context(), "first", nil) // so that each write has a revision before it
	check(t, err)
	t.Cleanup(func() { time.Sleep(2 * lag) }) // for a probe in the background
	s, _ := onTroubled(c, lag)
	return s
}

// outage is a way in which a Storage loses its store.
type outage struct {
	begin, end func()
	hasCopy    bool // a member still answers
}

// withLostStore returns the Storage of a client, and an outage in which no member answers it.
func withLostStore(c *servers) (*replkvcertmagic.Storage, outage) {
	store := &troubled{Store: c.Client()}
	return replkvcertmagic.New(replkv.SubStore(store, "caddy/")), outage{
		begin: func() { c.Partition(); store.silent.Store(true) },
		end:   func() { c.Heal(); store.silent.Store(false); time.Sleep(time.Second) },
	}
}

// withOutages runs a test for each outage, with the Storage that it affects.
func withOutages(t *testing.T, test func(*testing.T, *servers, *replkvcertmagic.Storage, outage)) {
	for _, name := range []string{"a member without a quorum", "a client without a quorum", "a client without a member"} {
		t.Run(name, func(t *testing.T) {
			withServers(t, func(t *testing.T, c *servers) {
				s, o := c.at[0], outage{func() { c.Partition() }, c.Heal, true}
				switch name {
				case "a client without a quorum":
					s = replkvcertmagic.New(replkv.SubStore(c.Client(), "caddy/"))
				case "a client without a member":
					s, o = withLostStore(c)
				}
				test(t, c, s, o)
			})
		})
	}
}
