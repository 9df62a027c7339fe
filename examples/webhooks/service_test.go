package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/replkvtest"
)

// receivers stands in for the tenants' servers. The host's name says how it behaves.
type receivers struct {
	mu    sync.Mutex
	tries map[string]int
	got   map[string][]string // the data that each host has accepted
}

func (rs *receivers) RoundTrip(r *http.Request) (*http.Response, error) {
	var e event
	if r.Method == http.MethodGet {
		return httptest.NewRecorder().Result(), nil
	}
	if err := json.NewDecoder(r.Body).Decode(&e); err != nil {
		return nil, err
	}
	rs.mu.Lock()
	rs.tries[r.Host]++
	first := rs.tries[r.Host] == 1
	rs.mu.Unlock()
	w := httptest.NewRecorder()
	switch {
	case r.Host == "hangs-once" && first:
		<-r.Context().Done()
		return nil, r.Context().Err()
	case r.Host == "redirects-once" && first:
		http.Redirect(w, r, "http://login", http.StatusFound)
	case r.Host == "gone":
		w.WriteHeader(http.StatusGone)
	default:
		rs.mu.Lock()
		defer rs.mu.Unlock()
		rs.got[r.Host] = append(rs.got[r.Host], string(e.Data))
	}
	return w.Result(), nil
}

func (rs *receivers) want(t *testing.T, host string, want ...string) {
	t.Helper()
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if !slices.Equal(rs.got[host], want) {
		t.Errorf("%s has got %v, want %v", host, rs.got[host], want)
	}
}

func TestDeliveries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rs := &receivers{
			tries: map[string]int{},
			got:   map[string][]string{},
		}
		db := replkvtest.Open(t)
		s := newService(db, rs)
		var worker sync.WaitGroup
		t.Cleanup(worker.Wait)
		worker.Go(func() { s.deliveries.Work(t.Context(), slots, s.deliver) })
		call := func(method, path, body string) string {
			t.Helper()
			w := httptest.NewRecorder()
			s.routes().ServeHTTP(w, httptest.NewRequest(method, path, strings.NewReader(body)))
			if w.Code != http.StatusOK {
				t.Fatalf("%s %s: %d %s", method, path, w.Code, w.Body)
			}
			return w.Body.String()
		}
		for _, host := range []string{"works", "hangs-once", "redirects-once", "gone"} {
			call("PUT", "/acme/endpoints/"+host, `"http://`+host+`"`)
		}
		all := []string{"1", "2", "3"}
		for _, n := range all {
			call("POST", "/acme/events", `{"type": "paid", "data": `+n+`}`)
		}

		time.Sleep(time.Second)
		rs.want(t, "works", all...)
		rs.want(t, "hangs-once")
		time.Sleep(2 * timeout)
		rs.want(t, "hangs-once", all...)
		rs.want(t, "redirects-once", all...)
		call("PUT", "/acme/endpoints/gone", `"http://moved"`)
		time.Sleep(time.Second)
		rs.want(t, "moved", all...)

		if usage, err := db.Get(t.Context(), "tenants/acme/usage"); string(usage.Value) != "3" {
			t.Errorf("the usage is %q, %v; want 3", usage.Value, err)
		}
		if got := call("GET", "/acme/events?type=paid", ""); strings.Count(got, "paid") != 3 {
			t.Errorf("the history is %s, want three events", got)
		}
		if got := call("GET", "/other/events?type=paid", ""); got != "[]\n" {
			t.Errorf("another tenant's history is %s, want none", got)
		}
		for e, err := range db.Scan(t.Context(), replkv.Prefix("tenants/acme/events/")) {
			lease, leaseErr := db.TimeToLive(t.Context(), e.Lease)
			if err != nil || leaseErr != nil || lease.TTL != retention {
				t.Errorf("event %s has the lease %+v, %v, %v; want the retention", e.Key, lease, err, leaseErr)
			}
		}
	})
}
