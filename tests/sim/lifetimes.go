package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/replkv/replkv"
)

// This file judges both bounds of a lease, while the leader changes more often than every half TTL.
// During the other faults, only the lower bound says much.

// lifetime is when a key with a lease may end.
type lifetime struct {
	key              string
	earliest, latest time.Time
}

const (
	// crashAdds is the most that an unplanned change of leader may add to a lease, apart from the
	// time without a leader.
	crashAdds = time.Minute
	// lookEvery is how often the keys are read, and revokeWithin how long the end of a lease may
	// take to commit.
	lookEvery, revokeWithin = 500 * time.Millisecond, time.Second
)

// judge returns an error unless a read from asked to answered may have had this result.
func (l *lifetime) judge(there bool, asked, answered time.Time) error {
	switch {
	case there && asked.After(l.latest.Add(revokeWithin)):
		return fmt.Errorf("%s still exists %v after its time", l.key, asked.Sub(l.latest))
	case !there && answered.Before(l.earliest):
		return fmt.Errorf("%s is gone %v before its time", l.key, l.earliest.Sub(answered))
	}
	return nil
}

// outlast creates leases in a cluster that has recovered, and replaces its leader until they have
// ended.
func (n *nemesis) outlast(ctx context.Context) error {
	rng := n.r.cfg.random(streamLifetimes)
	ttl, crashes := time.Duration(5+rng.IntN(30))*time.Second, 0
	if n.voters() > len(n.lineUp()) || n.voters() < 3 {
		return nil // it cannot afford a restart
	}
	if rng.IntN(8) == 0 {
		ttl, crashes = 3*crashAdds, 1
	}
	open, err := n.leaseKeys(ctx, rng, ttl)
	for next := time.Now(); err == nil && len(open) > 0; pause(ctx, lookEvery) {
		if open, err = n.lookAt(ctx, open); err != nil || time.Now().Before(next) {
			continue
		}
		began, adds := time.Now(), time.Duration(0)
		crash := crashes > 0 && len(open) > 0 && time.Until(open[0].earliest) < ttl/2+10*time.Second
		if crash {
			crashes--
		}
		var planned bool
		if planned, err = n.replaceLeader(ctx, rng, crash); !planned {
			adds = min(crashAdds, ttl)
		}
		for i := range open {
			open[i].latest = open[i].latest.Add(time.Since(began) + adds)
		}
		next = time.Now().Add(ttl/8 + time.Duration(rng.Int64N(int64(ttl/4))))
	}
	return err
}

// leaseKeys writes a key with a TTL, one with a granted lease, and one of each kind whose lease it
// keeps alive once.
func (n *nemesis) leaseKeys(ctx context.Context, rng *rand.Rand, ttl time.Duration) (all []lifetime, err error) {
	db := n.c.DB(pick(rng, n.c.Up()...))
	timed := func(key string, call func() error) {
		called := time.Now()
		err = errors.Join(err, call())
		all = append(all, lifetime{key, called.Add(ttl), time.Now().Add(ttl)})
	}
	attach := func(key string) (id replkv.LeaseID, err error) {
		if id, err = db.Grant(ctx, ttl); err == nil {
			_, err = db.Set(ctx, key, nil, replkv.WithLease(id))
		}
		return id, err
	}
	timed("lifetime/own", func() error {
		_, err := db.Set(ctx, "lifetime/own", nil, replkv.TTL(ttl))
		return err
	})
	timed("lifetime/granted", func() error {
		_, err := attach("lifetime/granted")
		return err
	})
	id, grantErr := attach("lifetime/kept")
	_, setErr := db.Set(ctx, "lifetime/own and kept", nil, replkv.TTL(ttl))
	item, getErr := db.Get(ctx, "lifetime/own and kept")
	pause(ctx, time.Second)
	timed(item.Key, func() error {
		_, err := db.KeepAliveOnce(ctx, item.Lease)
		return errors.Join(setErr, getErr, err)
	})
	timed("lifetime/kept", func() error {
		_, err := db.KeepAliveOnce(ctx, id)
		return errors.Join(grantErr, err)
	})
	return all, err
}

// lookAt judges each key, and returns those that still exist.
func (n *nemesis) lookAt(ctx context.Context, open []lifetime) (left []lifetime, err error) {
	for _, l := range open {
		asked := time.Now()
		_, err := n.c.DB(n.c.Up()[0]).Get(ctx, l.key)
		if err != nil && !errors.Is(err, replkv.ErrNotFound) {
			return nil, err
		}
		if err := l.judge(err == nil, asked, time.Now()); err != nil {
			return nil, err
		}
		if err == nil {
			left = append(left, l)
		} else {
			n.r.count(countLifetimes)
		}
	}
	return left, nil
}

// replaceLeader returns once the cluster is ready again, and reports whether the leader has handed
// over.
func (n *nemesis) replaceLeader(ctx context.Context, rng *rand.Rand, crash bool) (planned bool, err error) {
	i, ok := n.leader()
	switch {
	case !ok:
	case crash:
		n.note("crashes %s, which has leases", n.name(i))
		n.crashNow(i)
	case rng.IntN(2) == 0:
		n.note("restarts %s, which has leases", n.name(i))
		planned = n.c.Stop(i) == nil
	default:
		n.note("transfers from %s, which has leases", n.name(i))
		planned = n.c.DB(i).TransferLeadership(ctx, "") == nil
	}
	return planned, n.ready()
}
