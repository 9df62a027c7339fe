// Command accounts is a web service with a unique index, a paged listing, a queue and a bulk import.
// It has no authentication, and listens only on loopback.
//
//	go run ./examples/accounts
//	curl localhost:8080/accounts -d '{"email": "ann@example.com", "name": "Ann"}'
//	curl localhost:8080/accounts/ann@example.com
//	curl localhost:8080/import --data-binary @accounts.jsonl
//	curl 'localhost:8080/accounts?cursor=...'
package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"strings"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/tuple"
)

type account struct {
	Email   string    `json:"email"`
	Name    string    `json:"name"`
	Created time.Time `json:"created"`
}

type service struct {
	accounts replkv.IndexedTable[account]
	welcome  queue.Queue[account]
}

func newService(db *replkv.DB) *service {
	return &service{
		accounts: replkv.IndexedTable[account]{Store: db, Prefix: "accounts/", Indexes: []replkv.Index[account]{
			{Name: "email", Unique: true, Values: func(a account) []string { return []string{strings.ToLower(a.Email)} }},
			{Name: "created", Values: func(a account) []string { return []string{tuple.Time(a.Created)} }},
		}},
		welcome: queue.Queue[account]{Store: db, Prefix: "welcome/"},
	}
}

func main() {
	db, err := replkv.Open(replkv.Config{Dir: "data"}) // the rest is the same in a cluster
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	s, ctx := newService(db), context.Background()
	if err := s.accounts.Build(ctx); err != nil {
		log.Panic(err)
	}
	go func() { log.Print(s.welcome.Work(ctx, 8, greet)) }()
	srv := http.Server{Addr: "localhost:8080", Handler: s.routes(), ReadHeaderTimeout: 10 * time.Second}
	log.Panic(srv.ListenAndServe())
}

// greet is where a real service would send a mail. If it returned an error, the job would run again.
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
	return mux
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
	case errors.Is(err, replkv.ErrNotFound):
		http.NotFound(w, r)
	case errors.Is(err, replkv.ErrInvalidArgument), errors.Is(err, replkv.ErrTooLarge):
		http.Error(w, err.Error(), http.StatusBadRequest)
	case err != nil:
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	default:
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(result)
	}
}
