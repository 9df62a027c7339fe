// Command accounts is a web service with a unique index, a paged listing, a queue, a periodic job
// and a bulk import. It survives a rolling deploy that adds an index. It has no authentication, and
// listens only on loopback.
//
//	go run ./examples/accounts
//	curl localhost:8080/accounts -d '{"email": "ann@example.com", "name": "Ann"}'
//	curl localhost:8080/accounts/ann@example.com
//	curl localhost:8080/import --data-binary @accounts.jsonl
//	curl 'localhost:8080/accounts?cursor=...'
//	curl localhost:8080/metrics
package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/metrics"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/tuple"
)

type account struct {
	Email   string    `json:"email"`
	Name    string    `json:"name"`
	Created time.Time `json:"created"`
}

type service struct {
	db       *replkv.DB
	accounts replkv.IndexedTable[account]
	welcome  queue.Queue[account]
	reports  queue.Queue[struct{}]
	greet    func(context.Context, *queue.Job[account]) error
	report   func(accounts int64)
}

// newService declares the service's data. A later release may declare more indexes.
func newService(db *replkv.DB) *service {
	failed := func(f queue.Failure) { log.Printf("attempt %d of job %s has failed: %v", f.Attempt, f.ID, f.Err) }
	return &service{db: db, greet: greet, report: func(n int64) { log.Printf("there are %d accounts", n) },
		accounts: replkv.IndexedTable[account]{Store: db, Prefix: "accounts/", Indexes: []replkv.Index[account]{
			{Name: "email", Unique: true, Values: func(a account) []string { return []string{strings.ToLower(a.Email)} }},
			{Name: "created", Values: func(a account) []string { return []string{tuple.Time(a.Created)} }},
		}},
		welcome: queue.Queue[account]{Store: db, Prefix: "welcome/", Drain: stopTime, OnFailure: failed},
		reports: queue.Queue[struct{}]{Store: db, Prefix: "reports/", Drain: stopTime, OnFailure: failed},
	}
}

// stopTime is how long requests and jobs may go on after a signal.
const stopTime = 5 * time.Second

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	l, err := net.Listen("tcp", "localhost:8080")
	if err != nil {
		log.Panic(err)
	}
	db, err := replkv.Open(replkv.Config{Dir: "data"}) // the rest is the same in a cluster
	if err != nil {
		log.Panic(err)
	}
	if err := newService(db).run(ctx, l); err != nil {
		log.Panic(err)
	}
}

// run serves until ctx is done or a part fails. Then it finishes requests and jobs, and only after
// that stops the store.
func (s *service) run(ctx context.Context, l net.Listener) error {
	if err := errors.Join(s.db.Ready(ctx), s.accounts.Build(ctx)); err != nil {
		return errors.Join(err, l.Close(), s.db.Close())
	}
	srv := &http.Server{Handler: s.routes(), ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 5 * time.Minute}
	running, fail := context.WithCancelCause(ctx)
	var parts sync.WaitGroup
	parts.Go(func() { fail(srv.Serve(replkv.LimitListener(l, 0))) })
	parts.Go(func() { fail(s.welcome.Work(running, 8, s.greet)) })
	parts.Go(func() { fail(s.reports.Work(running, 1, s.count)) })
	parts.Go(func() { fail(s.reports.Every(running, "count", time.Minute, struct{}{})) })
	<-running.Done()

	var failure error
	if ctx.Err() == nil {
		failure = context.Cause(running)
	}
	stopping, cancel := context.WithTimeout(context.Background(), stopTime)
	defer cancel()
	err := srv.Shutdown(stopping)
	parts.Wait()
	leave, cancelLeave := context.WithTimeout(context.Background(), 25*time.Second)
	defer cancelLeave()
	return errors.Join(failure, err, s.db.Shutdown(leave))
}

// count runs once a minute, on one of the replicas.
func (s *service) count(ctx context.Context, _ *queue.Job[struct{}]) error {
	n, err := s.accounts.Count(ctx, "email", replkv.All())
	if err == nil {
		s.report(n)
	}
	return err
}

// greet is where a real service would send a mail. If it returned an error, the job would run
// again.
func greet(_ context.Context, job *queue.Job[account]) error {
	log.Printf("welcome, %q", job.Value.Email)
	return nil
}

func (s *service) routes() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("POST /accounts", handler(s.create))
	mux.Handle("GET /accounts/{email}", handler(s.find))
	mux.Handle("GET /accounts", handler(s.list))
	mux.Handle("POST /import", handler(s.load))
	mux.Handle("GET /metrics", s.monitor())
	return mux
}

// monitor serves the metrics of the store, and the backlog of each queue.
func (s *service) monitor() http.Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(metrics.NewCollector(s.db, nil))
	registry.MustRegister(metrics.NewQueueCollector(s.welcome, nil))
	registry.MustRegister(metrics.NewQueueCollector(s.reports, nil))
	return promhttp.HandlerFor(registry, promhttp.HandlerOpts{})
}

// create saves an account and the job that greets it, in one transaction.
func (s *service) create(r *http.Request) (any, error) {
	a, err := decode(json.NewDecoder(io.LimitReader(r.Body, 1<<16)))
	if err != nil {
		return nil, err
	}
	_, err = s.accounts.Store.Update(r.Context(), func(tx *replkv.Tx) error {
		if err := s.accounts.In(tx).Set(rand.Text(), a); err != nil {
			return err
		}
		_, err := s.welcome.EnqueueIn(tx, a)
		return err
	})
	return a, err
}

func (s *service) find(r *http.Request) (any, error) {
	e, err := s.accounts.Lookup(r.Context(), "email", strings.ToLower(r.PathValue("email")))
	return e.Value, err
}

// list returns 20 accounts, the newest first, and the cursor of the next page.
func (s *service) list(r *http.Request) (any, error) {
	entries, next, err := s.accounts.Page(r.Context(), "created", replkv.All(), r.FormValue("cursor"), 20, replkv.Reverse())
	page := []account{}
	for _, e := range entries {
		page = append(page, e.Value)
	}
	return map[string]any{"accounts": page, "next": next}, err
}

// load imports any number of accounts, one on each line. It keeps those before a bad one.
func (s *service) load(r *http.Request) (any, error) {
	w, lines := s.accounts.BulkWriter(r.Context()), json.NewDecoder(r.Body)
	for n := 1; ; n++ {
		a, err := decode(lines)
		if errors.Is(err, io.EOF) {
			err = w.Flush()
			return map[string]any{"imported": w.Counts().Written}, err
		}
		if err != nil {
			return nil, errors.Join(w.Flush(), fmt.Errorf("account %d: %w", n, err))
		}
		if err := w.Set(rand.Text(), a); err != nil {
			return nil, err
		}
	}
}

func decode(d *json.Decoder) (account, error) {
	a := account{Created: time.Now()}
	if err := d.Decode(&a); err != nil {
		return a, fmt.Errorf("%w: %w", replkv.ErrInvalidArgument, err)
	}
	if !strings.Contains(a.Email, "@") {
		return a, fmt.Errorf("%w: %q is not an e-mail address", replkv.ErrInvalidArgument, a.Email)
	}
	return a, nil
}

// handler answers with a result in JSON, or with the status that fits an error.
type handler func(*http.Request) (any, error)

func (h handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	result, err := h(r)
	switch taken, ok := errors.AsType[*replkv.UniqueError](err); {
	case ok:
		http.Error(w, taken.Value+" already has an account", http.StatusConflict)
	case err != nil:
		http.Error(w, err.Error(), replkv.HTTPStatus(err))
	default:
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(result)
	}
}
