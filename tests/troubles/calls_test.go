package troubles

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
)

// A loop waits for what wake writes after the trouble, and then returns nil.
type loop struct {
	// block may be nil. It takes what the loop waits for, until the rival's lease is revoked.
	block func(ctx context.Context, rival *concurrency.Session) error
	run   func(ctx context.Context, s kv.Store) error
	// wake may be nil.
	wake func(ctx context.Context, s kv.Store) error
	// mayEnd is true if the loop is meant to return in a long outage.
	mayEnd bool
}

func jobs(s kv.Store) queue.Queue[int] { return queue.Queue[int]{Store: s, Prefix: "jobs/"} }

func setFlag(ctx context.Context, s kv.Store) error { return second(s.Set(ctx, "flag", []byte("1"))) }

func lock(ctx context.Context, s *concurrency.Session) error {
	return second(concurrency.NewMutex(s, "name").Lock(ctx))
}

func campaign(ctx context.Context, s kv.Store) error {
	session, err := concurrency.NewSession(ctx, s, time.Hour)
	if err != nil {
		return err
	}
	return second(concurrency.NewElection(session, "name").Campaign(ctx, nil))
}

func awaitEvent(changes iter.Seq2[kv.Change, error]) error {
	for c, err := range changes {
		if err != nil || len(c.Events) > 0 {
			return err
		}
	}
	return errors.New("the watch has ended without an error")
}

func first[T any](seq iter.Seq2[T, error]) error {
	for _, err := range seq {
		return err
	}
	return errors.New("the sequence is empty")
}

// beside runs a call that never returns nil, until verify has returned after setFlag.
func beside(ctx context.Context, s kv.Store, endless func() error, verify func() error) error {
	ended := make(chan error, 2)
	go func() { ended <- endless() }()
	go func() {
		for ctx.Err() == nil && second(s.Get(ctx, "flag")) != nil {
			time.Sleep(time.Second)
		}
		ended <- verify()
	}()
	return <-ended
}

var loops = map[string]loop{
	"Watch": {wake: setFlag, mayEnd: true, run: func(ctx context.Context, s kv.Store) error {
		return awaitEvent(s.Watch(ctx, kv.All()))
	}},
	"WatchSnapshot": {wake: setFlag, run: func(ctx context.Context, s kv.Store) error {
		return awaitEvent(kv.WatchSnapshot(ctx, s, kv.All()))
	}},
	"Mirror": {wake: setFlag, run: func(ctx context.Context, s kv.Store) error {
		m, err := kv.Table[int]{Store: s, Prefix: "f"}.Mirror(ctx)
		if err != nil {
			return err
		}
		_, changed, _ := m.All()
		<-changed
		return second(m.Get("lag"))
	}},
	"Observe": {wake: campaign, run: func(ctx context.Context, s kv.Store) error {
		return first(concurrency.Observe(ctx, s, "name"))
	}},
	"Campaign": {block: lock, run: campaign},
	"Run": {block: lock, run: func(ctx context.Context, s kv.Store) error {
		return concurrency.Run(ctx, s, 0, func(session *concurrency.Session) error { return lock(ctx, session) })
	}},
	"Acquire": {block: lock, mayEnd: true, run: func(ctx context.Context, s kv.Store) error {
		held, err := concurrency.Acquire(ctx, s, "name", concurrency.LockConfig{})
		if err != nil {
			return err
		}
		return held.Release(ctx)
	}},
	"Work": {
		wake: func(ctx context.Context, s kv.Store) error { return second(jobs(s).Enqueue(ctx, 1)) },
		run: func(ctx context.Context, s kv.Store) error {
			ctx, done := context.WithCancel(ctx)
			defer done()
			err := jobs(s).Work(ctx, 1, func(context.Context, *queue.Job[int]) error {
				done()
				return nil
			})
			if ctx.Err() != nil {
				return nil
			}
			return err
		},
	},
	"Every": {wake: setFlag, run: func(ctx context.Context, s kv.Store) error {
		return beside(ctx, s,
			func() error { return jobs(s).Every(ctx, "tick", 2*time.Second, 0) },
			func() error { return awaitEvent(s.Watch(ctx, kv.Prefix("jobs/"))) })
	}},
	"KeepAlive": {wake: setFlag, run: func(ctx context.Context, s kv.Store) error {
		const ttl = 45 * time.Second
		lease, err := s.Grant(ctx, ttl)
		if err != nil {
			return err
		}
		return beside(ctx, s, func() error { return s.KeepAlive(ctx, lease) }, func() error {
			time.Sleep(ttl + time.Second)
			return second(s.TimeToLive(ctx, lease))
		})
	}},
}

type handle interface {
	kv.Store
	kv.Adder
	kv.Cluster
}

// verbs returns the calls that need a leader. They succeed if the key "present" and both leases exist.
func verbs(ctx context.Context, h handle, kept, revoked kv.LeaseID) map[string]func() error {
	read := func(tx *kv.ReadTx) error { return second(tx.Get("present")) }
	write := func(tx *kv.Tx) error { return tx.Set("written", nil) }
	return map[string]func() error{
		"Add":           func() error { return second(h.Add(ctx, "sum", 1)) },
		"Count":         func() error { return second(h.Count(ctx, kv.Key("present"))) },
		"Delete":        func() error { return second(h.Delete(ctx, "absent")) },
		"DeleteRange":   func() error { return second(h.DeleteRange(ctx, kv.Key("absent"))) },
		"Get":           func() error { return second(h.Get(ctx, "present")) },
		"GetMany":       func() error { return second(h.GetMany(ctx, "present", "absent")) },
		"Grant":         func() error { return second(h.Grant(ctx, time.Minute)) },
		"KeepAliveOnce": func() error { return second(h.KeepAliveOnce(ctx, kept)) },
		"Leases":        func() error { return second(h.Leases(ctx)) },
		"Members":       func() error { return second(h.Members(ctx)) },
		"Revision":      func() error { return second(h.Revision(ctx)) },
		"Revoke":        func() error { return h.Revoke(ctx, revoked) },
		"Scan":          func() error { return first(h.Scan(ctx, kv.Key("present"))) },
		"Set":           func() error { return second(h.Set(ctx, "written", nil)) },
		"TimeToLive":    func() error { return second(h.TimeToLive(ctx, kept)) },
		"Txn":           func() error { return second(h.Txn(ctx, kv.Txn{Then: []kv.Op{kv.SetOp("written", nil)}})) },
		"Update":        func() error { return second(h.Update(ctx, write)) },
		"View":          func() error { return h.View(ctx, read) },
	}
}
