package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/url"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/tuple"
)

const (
	timeout   = 10 * time.Second   // for one attempt at a delivery
	retention = 7 * 24 * time.Hour // of an event in the tenant's history
	slots     = 256                // more than the endpoints that may hang at once
)

type event struct {
	Type    string          `json:"type"`
	Data    json.RawMessage `json:"data"`
	Created time.Time       `json:"created"`
}

// delivery has a copy of its event, because it can wait for longer than the retention.
type delivery struct {
	Tenant   string
	Endpoint string
	Event    event
}

// group is the same for all deliveries to an endpoint.
func group(tenant, endpoint string) string { return url.PathEscape(tenant) + "/" + endpoint }

type service struct {
	db         *replkv.DB
	client     *http.Client
	deliveries queue.Queue[delivery]
}

func newService(db *replkv.DB, transport http.RoundTripper) *service {
	return &service{
		db: db,
		client: &http.Client{
			Transport: transport,
			// A redirect would be followed with a GET without the event, whose success would finish the job.
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
		deliveries: queue.Queue[delivery]{
			Store:       db,
			Prefix:      "deliveries/",
			Timeout:     timeout,
			Drain:       timeout,
			MaxAttempts: 36, // about a day with the default backoff
			OnFailure:   func(f queue.Failure) { log.Printf("attempt %d of %s has failed: %q", f.Attempt, f.ID, f.Err) },
		},
	}
}

// folder returns how all keys of a tenant begin. A slash in the name must not lead to another tenant.
func folder(tenant string) string { return "tenants/" + url.PathEscape(tenant) + "/" }

// endpoints has the URL of each endpoint of a tenant.
func (s *service) endpoints(tenant string) replkv.Table[string] {
	return replkv.Table[string]{
		Store:  s.db,
		Prefix: folder(tenant) + "endpoints/",
	}
}

func (s *service) events(tenant string) replkv.IndexedTable[event] {
	return replkv.IndexedTable[event]{
		Store:       s.db,
		Prefix:      folder(tenant) + "events/",
		IndexPrefix: folder(tenant) + "index/events/",
		Indexes: []replkv.Index[event]{{
			Name:   "type",
			Values: func(e event) []string { return []string{e.Type} },
		}},
	}
}

// publish is an outbox: it stores an event, counts it and adds its deliveries, or does none of that.
func (s *service) publish(ctx context.Context, tenant string, e event) error {
	_, err := s.db.Update(ctx, func(tx *replkv.Tx) error {
		for endpoint, err := range s.endpoints(tenant).In(tx).Scan(replkv.All()) {
			if err != nil {
				return err
			}
			job := delivery{
				Tenant:   tenant,
				Endpoint: endpoint.Key,
				Event:    e,
			}
			if _, err := s.deliveries.EnqueueIn(tx, job, queue.Group(group(tenant, endpoint.Key))); err != nil {
				return err
			}
		}
		return errors.Join(
			s.events(tenant).In(tx).Set(tuple.Time(e.Created)+rand.Text(), e, replkv.TTL(retention)),
			tx.Increment(folder(tenant)+"usage", 1),
		)
	})
	return err
}

// register sets the URL of an endpoint, and goes on with its deliveries if it was gone.
func (s *service) register(ctx context.Context, tenant, endpoint, target string) error {
	if u, err := url.Parse(target); err != nil || u.Host == "" {
		return fmt.Errorf("%w: %q is not a URL", replkv.ErrInvalidArgument, target)
	}
	if _, err := s.endpoints(tenant).Set(ctx, endpoint, target); err != nil {
		return err
	}
	return s.deliveries.ResumeGroup(ctx, group(tenant, endpoint))
}

// deliver makes one attempt. A delivery can arrive twice, so its ID goes along.
func (s *service) deliver(ctx context.Context, job *queue.Job[delivery]) error {
	d := job.Value
	endpoint, err := s.endpoints(d.Tenant).Get(ctx, d.Endpoint)
	if err != nil {
		return err
	}
	body, err := json.Marshal(d.Event)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, endpoint.Value, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Webhook-Id", job.ID)
	res, err := s.client.Do(req)
	if err != nil {
		return err
	}
	res.Body.Close()
	switch {
	case res.StatusCode == http.StatusGone:
		return s.suspend(ctx, d, endpoint.Value)
	case res.StatusCode >= 300:
		return fmt.Errorf("the endpoint has answered %s", res.Status)
	}
	return nil
}

// suspend keeps the deliveries for an endpoint that is gone, until it is registered again.
func (s *service) suspend(ctx context.Context, d delivery, gone string) error {
	key := group(d.Tenant, d.Endpoint)
	if err := s.deliveries.PauseGroup(ctx, key); err != nil {
		return err
	}
	// register may have run during the attempt, and so before the pause.
	if now, err := s.endpoints(d.Tenant).Get(ctx, d.Endpoint); err != nil || now.Value != gone {
		if err := s.deliveries.ResumeGroup(ctx, key); err != nil {
			return err
		}
	}
	return queue.Postpone(0) // the job stays the first of its group, and the attempt does not count
}

func (s *service) routes() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("PUT /{tenant}/endpoints/{name}", handler(func(r *http.Request) (any, error) {
		var target string
		if err := decode(r, &target); err != nil {
			return nil, err
		}
		return target, s.register(r.Context(), r.PathValue("tenant"), r.PathValue("name"), target)
	}))
	mux.Handle("POST /{tenant}/events", handler(func(r *http.Request) (any, error) {
		var e event
		if err := decode(r, &e); err != nil {
			return nil, err
		}
		e.Created = time.Now()
		return e, s.publish(r.Context(), r.PathValue("tenant"), e)
	}))
	mux.Handle("GET /{tenant}/events", handler(s.history))
	return mux
}

// history returns the latest 20 events of a type.
func (s *service) history(r *http.Request) (any, error) {
	entries, _, err := s.events(r.PathValue("tenant")).Page(r.Context(), "type", replkv.Key(r.FormValue("type")), "", 20, replkv.Reverse())
	latest := []event{}
	for _, e := range entries {
		latest = append(latest, e.Value)
	}
	return latest, err
}

func decode(r *http.Request, v any) error {
	if err := json.NewDecoder(io.LimitReader(r.Body, 1<<16)).Decode(v); err != nil {
		return fmt.Errorf("%w: %w", replkv.ErrInvalidArgument, err)
	}
	return nil
}

// handler answers with a result in JSON, or with the status that fits an error.
type handler func(*http.Request) (any, error)

func (h handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	result, err := h(r)
	if err != nil {
		http.Error(w, err.Error(), replkv.HTTPStatus(err))
		return
	}
	w.Header().Set("Content-Type", "application/json")
	json.NewEncoder(w).Encode(result)
}
