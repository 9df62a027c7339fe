//go:build full

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

func TestService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newService(replkvtest.Open(t))
		call := func(method, path, body string, status int, want string) []byte {
			t.Helper()
			w := httptest.NewRecorder()
			s.routes().ServeHTTP(w, httptest.NewRequest(method, path, strings.NewReader(body)))
			if w.Code != status || !strings.Contains(w.Body.String(), want) {
				t.Fatalf("%s %s: %d %s, want %d and %q", method, path, w.Code, w.Body, status, want)
			}
			return w.Body.Bytes()
		}
		call("GET", "/accounts", "", 200, `"accounts":[]`)
		call("POST", "/accounts", `{"email": "Ann@example.com", "name": "Ann"}`, 200, "Ann")
		call("POST", "/accounts", `{"email": "ann@example.com"}`, 409, "already has an account")
		call("POST", "/accounts", `{"email": "ann"}`, 400, "not an e-mail address")
		call("GET", "/accounts/ANN@example.com", "", 200, `"name":"Ann"`)
		call("GET", "/accounts/bob@example.com", "", 404, "")
		call("GET", "/accounts?cursor=forged", "", 400, "cursor")

		var lines strings.Builder
		for i := range 45 {
			fmt.Fprintf(&lines, `{"email": "%d@example.com", "created": "%d-01-01T00:00:00Z"}`+"\n", i, 1950+i)
		}
		call("POST", "/import", lines.String(), 200, `"imported":45`)
		call("POST", "/import", `{"email": "7@example.com"}`, 409, "7@example.com")
		call("POST", "/import", `{"email": "kept@example.com", "created": "1900-01-01T00:00:00Z"}`+"\n{", 400, "account 2")
		var page struct {
			Accounts []account
			Next     string
		}
		n, last := 0, time.Now().Add(time.Hour)
		for n == 0 || page.Next != "" {
			if err := json.Unmarshal(call("GET", "/accounts?cursor="+page.Next, "", 200, "@"), &page); err != nil {
				t.Fatal(err)
			}
			for _, a := range page.Accounts {
				if !a.Created.Before(last) {
					t.Errorf("%v comes after %v", a, last)
				}
				n, last = n+1, a.Created
			}
		}
		if n != 47 {
			t.Errorf("%d accounts are listed", n)
		}

		call("GET", "/metrics", "", 200, `replkv_queue_jobs{queue="welcome/",state="ready"} 1`)

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var greeted []string
		s.welcome.Work(ctx, 1, func(ctx context.Context, job *queue.Job[account]) error {
			greeted = append(greeted, job.Value.Name)
			return greet(ctx, job)
		})
		if len(greeted) != 1 || greeted[0] != "Ann" {
			t.Errorf("greeted %q", greeted)
		}
	})
}
