package concurrency_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/concurrency"
)

// check keeps the examples short. Real programs should handle errors.
func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

// open returns a store with a single member, and a function that closes it.
func open() (db *replkv.DB, end func()) {
	dir, err := os.MkdirTemp("", "replkv-example-")
	check(err)
	db, err = replkv.Open(replkv.Config{Dir: dir})
	check(err)
	return db, func() {
		check(db.Close())
		check(os.RemoveAll(dir))
	}
}

// This example takes a lock and then writes a key, provided that it still holds the lock.
func Example() {
	db, end := open()
	defer end()
	ctx := context.Background()

	s, err := concurrency.NewSession(ctx, db, 0) // creates a lease and keeps it alive
	check(err)
	defer s.Close(context.Background()) // releases its locks, even if ctx is already done
	m := concurrency.NewMutex(s, "jobs/nightly")
	token, err := m.Lock(ctx) // a fencing token, for resources outside the store
	check(err)
	res, err := db.Txn(ctx, replkv.Txn{
		If:   []replkv.Compare{m.IsOwner()}, // false if the lock was lost
		Then: []replkv.Op{replkv.SetOp("report", []byte("done"))},
	})
	check(err)
	check(m.Unlock(ctx))
	fmt.Println(token, res.Succeeded)
	// Output: 2 true
}

// Acquire needs no session. Its context limits only the wait.
func ExampleAcquire() {
	db, end := open()
	defer end()
	ctx := context.Background()

	waiting, cancel := context.WithTimeout(ctx, time.Minute)
	lock, err := concurrency.Acquire(waiting, db, "jobs/nightly", concurrency.LockConfig{
		TTL:    10 * time.Second, // how long others wait if this process dies
		Margin: 3 * time.Second,  // how long the work needs to stop
	})
	cancel() // the lock remains held
	check(err)

	select {
	case <-lock.Done():
		fmt.Println("stop working:", lock.Err())
	default:
		res, err := db.Txn(ctx, replkv.Txn{
			If:   []replkv.Compare{lock.IsOwner()}, // for other resources, use lock.Token()
			Then: []replkv.Op{replkv.SetOp("report", []byte("done"))},
		})
		check(err)
		fmt.Println(lock.Token(), res.Succeeded)
	}
	check(lock.Release(ctx))
	// Output: 2 true
}

// Of several replicas that try, one does the work, and the others skip it.
func ExampleTryAcquire() {
	db, end := open()
	defer end()
	ctx := context.Background()

	lock, err := concurrency.TryAcquire(ctx, db, "jobs/nightly", concurrency.LockConfig{})
	check(err)
	_, err = concurrency.TryAcquire(ctx, db, "jobs/nightly", concurrency.LockConfig{})
	fmt.Println(errors.Is(err, concurrency.ErrLocked))
	check(lock.Release(ctx))
	// Output: true
}

// Two sessions, which may run on different machines, take turns. The protected key is written only
// while the lock is held, even if a former holder believes that it still holds the lock.
func ExampleMutex() {
	db, end := open()
	defer end()
	ctx := context.Background()

	var locks [2]*concurrency.Mutex
	for i := range locks {
		s, err := concurrency.NewSession(ctx, db, 0)
		check(err)
		defer s.Close(context.Background()) // releases its locks, even if ctx is already done
		locks[i] = concurrency.NewMutex(s, "jobs/nightly")
	}
	first, err := locks[0].Lock(ctx)
	check(err)
	stale := locks[0].IsOwner()
	_, err = locks[1].TryLock(ctx)
	fmt.Println(err)

	check(locks[0].Unlock(ctx)) // or wait for the session to end
	second, err := locks[1].Lock(ctx)
	check(err)
	fmt.Println("the token has risen:", second > first)

	for i, owner := range []replkv.Compare{stale, locks[1].IsOwner()} {
		res, err := db.Txn(ctx, replkv.Txn{
			If:   []replkv.Compare{owner},
			Then: []replkv.Op{replkv.SetOp("report", fmt.Append(nil, "by ", i))},
		})
		check(err)
		fmt.Printf("%d wrote: %v\n", i, res.Succeeded)
	}
	// Output:
	// replkv: TryLock: locked by another session
	// the token has risen: true
	// 0 wrote: false
	// 1 wrote: true
}

// Every process runs this code, and one of them at a time does the leader's work.
func ExampleNewElection() {
	db, end := open()
	defer end()
	ctx := context.Background()

	s, err := concurrency.NewSession(ctx, db, 0)
	check(err)
	defer s.Close(context.Background())
	election := concurrency.NewElection(s, "scheduler")
	_, err = election.Campaign(ctx, []byte("10.0.0.1:80")) // waits until this process is elected
	check(err)
	_, err = db.Update(ctx, func(tx *replkv.Tx) error {
		if err := tx.Require(election.IsOwner()); err != nil { // commits only while this process is the leader
			return err
		}
		return tx.Set("schedule", []byte("hourly"))
	})
	check(err)
	leader, err := concurrency.Leader(ctx, db, "scheduler") // any process can ask who leads
	check(err)
	fmt.Println(string(leader.Value))
	check(election.Resign(ctx))
	// Output: 10.0.0.1:80
}

// One session is the leader, and the other takes over after the first has resigned. An observer,
// which does not need a session, sees both.
func ExampleElection() {
	db, end := open()
	defer end()
	ctx := context.Background()

	var candidates [2]*concurrency.Election
	for i := range candidates {
		s, err := concurrency.NewSession(ctx, db, 0)
		check(err)
		defer s.Close(context.Background()) // releases its locks, even if ctx is already done
		candidates[i] = concurrency.NewElection(s, "scheduler")
	}
	_, err := candidates[0].Campaign(ctx, []byte("10.0.0.1"))
	check(err)
	follows := make(chan error)
	go func() {
		_, err := candidates[1].Campaign(ctx, []byte("10.0.0.2"))
		follows <- err
	}()
	for it, err := range concurrency.Observe(ctx, db, "scheduler") {
		check(err)
		fmt.Printf("the leader is at %s\n", it.Value)
		switch string(it.Value) {
		case "10.0.0.1":
			check(candidates[0].Proclaim(ctx, []byte("10.0.0.1, leaving")))
		case "10.0.0.1, leaving":
			check(candidates[0].Resign(ctx))
		}
		if string(it.Value) == "10.0.0.2" {
			break
		}
	}
	check(<-follows)
	// Output:
	// the leader is at 10.0.0.1
	// the leader is at 10.0.0.1, leaving
	// the leader is at 10.0.0.2
}
