// Command app is a service that embeds a member, and keeps it busy until its input ends. It appends
// each result to a journal, as a line of JSON. An interrupt shuts it down. The test builds it with
// each release.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"sync"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
)

const (
	pace     = 200 * time.Millisecond
	leaseTTL = 5 * time.Second // of the lock and the workers
)

// ttls are used in turn. 0 makes a key permanent.
var ttls = []time.Duration{20 * time.Second, 2 * time.Second, time.Hour, 6 * time.Second, 0}

// ack is described in the test.
type ack struct {
	Run, Kind, Key, Value, Error string
	Revision                     kv.Revision
	TTL                          time.Duration
	Began, Ended                 time.Time
}

type app struct {
	run     string
	db      *replkv.DB
	jobs    queue.Queue[string]
	journal *os.File
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	cfg := replkv.Config{Voters: 3, Logger: slog.Default(), RequestTimeout: time.Minute, WriteDeadline: time.Minute}
	flag.StringVar(&cfg.ID, "id", "", "the member's ID")
	flag.StringVar(&cfg.Dir, "dir", "", "the member's directory")
	flag.StringVar(&cfg.Peers, "peers", "", "all members")
	secretFile := flag.String("secret-file", "", "the file with the secret")
	archiveDir := flag.String("archive", "", "the archive's directory")
	journalFile := flag.String("journal", "", "the file for the results")
	run := flag.String("run", "", "a name that no other process has had")
	flag.Parse()
	running, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()

	secret, err := os.ReadFile(*secretFile)
	must(err)
	cfg.Secret = string(secret)
	cfg.Archive.Bucket = archive.Dir(*archiveDir)
	journal, err := os.OpenFile(*journalFile, os.O_WRONLY|os.O_APPEND, 0)
	must(err)
	db, err := replkv.Open(cfg)
	must(err)
	must(db.Ready(running))
	fmt.Println("the member is ready")

	a := app{*run, db, queue.Queue[string]{Store: db, Prefix: "jobs/", LeaseTTL: leaseTTL}, journal}
	a.serve(running)
	fmt.Println("the traffic has ended")
	<-running.Done()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	must(db.Shutdown(ctx))
}

// serve returns when running is done, or when the input has ended and no job is left.
func (a app) serve(running context.Context) {
	calling, stopCalls := context.WithCancel(running)
	go func() {
		io.Copy(io.Discard, os.Stdin)
		stopCalls()
	}()
	working, stopWork := context.WithCancel(running)
	var callers, worker sync.WaitGroup
	worker.Go(func() {
		if err := a.jobs.Work(working, 1, a.ship); working.Err() == nil {
			log.Fatal(err)
		}
	})
	for kind, do := range map[string]request{
		"session": a.logIn, "renewal": a.renew, "rate": a.limit, "record": a.offer, "job": a.order, "lock": a.hold,
	} {
		callers.Go(func() { a.repeat(calling, kind, do) })
	}
	callers.Wait()
	for running.Err() == nil {
		if n, err := a.jobs.Counts(running); err == nil && n.Ready+n.Delayed+n.Running == 0 {
			break
		}
		time.Sleep(pace)
	}
	stopWork()
	worker.Wait()
}

// A request makes the nth call of its kind, and describes it in result.
type request func(ctx context.Context, n int, result *ack) error

func (a app) repeat(calling context.Context, kind string, do request) {
	for n := 0; calling.Err() == nil; n++ {
		result := ack{Run: a.run, Kind: kind, Began: time.Now()}
		err := do(context.Background(), n, &result)
		if result.Ended.IsZero() {
			result.Ended = time.Now()
		}
		if err != nil {
			result.Error = err.Error()
		}
		if !expected(err) {
			must(json.NewEncoder(a.journal).Encode(result))
		}
		time.Sleep(pace)
	}
}

// expected reports whether an election, an expiry or a slow machine explains err.
func expected(err error) bool {
	for _, cause := range []error{kv.ErrNoLeader, kv.ErrOutcomeUnknown, kv.ErrNotFound, kv.ErrLeaseNotFound, context.DeadlineExceeded} {
		if errors.Is(err, cause) {
			return true
		}
	}
	return false
}

// name returns the key of the nth write. Every third write replaces an earlier one, which had
// another TTL.
func (a app) name(n int) string {
	if n%3 == 2 {
		n -= 7
	}
	return fmt.Sprint(a.run, "-", n)
}

func expiry(ttl time.Duration) []kv.SetOption {
	if ttl == 0 {
		return nil
	}
	return []kv.SetOption{kv.TTL(ttl)}
}

func (a app) logIn(ctx context.Context, n int, r *ack) (err error) {
	r.Key = "sessions/" + a.name(n)
	r.Value = fmt.Sprint(n)
	r.TTL = ttls[n%len(ttls)]
	r.Revision, err = a.db.Set(ctx, r.Key, []byte(r.Value), expiry(r.TTL)...)
	return err
}

// renew keeps an earlier session alive, of those that logIn writes only once.
func (a app) renew(ctx context.Context, n int, r *ack) error {
	item, err := a.db.Get(ctx, "sessions/"+a.name(n/6*3))
	if err != nil {
		return err
	}
	if item.Lease == 0 {
		return kv.ErrLeaseNotFound
	}
	r.Key = item.Key
	r.Value = string(item.Value)
	r.Revision = item.ModRevision
	r.TTL, err = a.db.KeepAliveOnce(ctx, item.Lease)
	return err
}

// limit counts a request in a window that all members share. It uses a Txn, because Add does not
// return the revision.
func (a app) limit(ctx context.Context, n int, r *ack) error {
	r.Key = fmt.Sprint("rate/", n%2)
	r.TTL = ttls[n%2]
	op := kv.AddOp(r.Key, 1)
	op.TTL = r.TTL
	res, err := a.db.Txn(ctx, kv.Txn{Then: []kv.Op{op}})
	if err != nil {
		return err
	}
	r.Value = fmt.Sprint(res.Results[0].Sum)
	r.Revision = res.Revision
	return nil
}

func (a app) offer(ctx context.Context, n int, r *ack) (err error) {
	offers := kv.IndexedTable[int]{Store: a.db, Prefix: "offers/", Indexes: []kv.Index[int]{
		{Name: "price", Values: func(price int) []string { return []string{fmt.Sprint(price)} }},
	}}
	price := n / 4 % 2 // so that some overwrites keep their index row, and some move it
	r.Key = offers.Prefix + a.name(n)
	r.Value = fmt.Sprint(price)
	r.TTL = ttls[n%len(ttls)]
	r.Revision, err = offers.Set(ctx, a.name(n), price, expiry(r.TTL)...)
	return err
}

func (a app) order(ctx context.Context, n int, r *ack) (err error) {
	r.Value = fmt.Sprint(a.run, "-", n)
	r.Key = "orders/" + r.Value
	r.Revision, err = a.db.Update(ctx, func(tx *kv.Tx) error {
		_, err := a.jobs.EnqueueIn(tx, r.Value)
		return errors.Join(err, tx.Set(r.Key, []byte(r.Value)))
	})
	return err
}

func (a app) ship(ctx context.Context, job *queue.Job[string]) error {
	_, err := a.db.Update(ctx, func(tx *kv.Tx) error {
		_, err := tx.Add("shipped/"+job.Value, 1)
		return errors.Join(err, job.Finish(tx))
	})
	return err
}

// hold reports a time in which this process had the right to the lock, however long it was paused.
func (a app) hold(ctx context.Context, _ int, r *ack) error {
	promised := time.Now().Add(leaseTTL)
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	lock, err := concurrency.Acquire(ctx, a.db, "lock", concurrency.LockConfig{TTL: leaseTTL})
	if err != nil {
		return err
	}
	defer lock.Release(ctx)
	r.Revision = kv.Revision(lock.Token())
	r.Began = time.Now()
	time.Sleep(pace)
	r.Ended = time.Now()
	if r.Ended.Before(promised) {
		return nil
	}
	res, err := a.db.Txn(ctx, kv.Txn{If: []kv.Compare{lock.IsOwner()}})
	if err == nil && !res.Succeeded {
		return kv.ErrLeaseNotFound
	}
	return err
}
