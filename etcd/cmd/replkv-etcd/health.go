package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge"
)

// check is one of the checks of /livez and /readyz.
type check struct {
	name string
	run  func(context.Context) error
}

// handleHealth serves etcd's health checks. votes fails while the member waits for its first vote.
func handleHealth(mux *http.ServeMux, db *replkv.DB, votes func() error) {
	local := func(ctx context.Context) error {
		_, err := db.Revision(ctx, replkv.Local())
		return err
	}
	member := bridge.Of(db)
	voter := func(context.Context) error {
		st := db.Status()
		if slices.ContainsFunc(st.Members, func(m replkv.MemberStatus) bool { return m.ID == st.ID && m.Nonvoter }) {
			return errors.New("this member is a learner")
		}
		return votes()
	}
	intact := func(context.Context) error { return member.Corruption() }
	handleChecks(mux, "/livez", check{"serializable_read", local})
	handleChecks(mux, "/readyz", check{"data_corruption", intact}, check{"serializable_read", local}, check{"linearizable_read", member.Ready}, check{"non_learner", voter})

	mux.HandleFunc("GET /health", func(w http.ResponseWriter, r *http.Request) {
		query, read := r.URL.Query(), func(ctx context.Context) error { return cmp.Or(votes(), member.Ready(ctx)) }
		if query.Get("serializable") == "true" {
			read = local
		}
		health := map[string]string{"health": "true", "reason": ""}
		if db.Status().QuotaExceeded && !slices.Contains(query["exclude"], "NOSPACE") {
			health = map[string]string{"health": "false", "reason": "ALARM NOSPACE"}
		} else if member.Corruption() != nil && !slices.Contains(query["exclude"], "CORRUPT") {
			health = map[string]string{"health": "false", "reason": "ALARM CORRUPT"}
		} else if err := read(r.Context()); err != nil {
			health = map[string]string{"health": "false", "reason": err.Error()}
		}
		if health["health"] == "false" {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		json.NewEncoder(w).Encode(health)
	})
}

// handleChecks serves all checks together at path, and each of them at a path of its own.
func handleChecks(mux *http.ServeMux, path string, checks ...check) {
	handle := func(path string, checks ...check) {
		mux.HandleFunc("GET "+path, func(w http.ResponseWriter, r *http.Request) {
			var report strings.Builder
			failed, query := false, r.URL.Query()
			for _, c := range checks {
				if slices.Contains(query["exclude"], c.name) {
					continue
				}
				if err := c.run(r.Context()); err != nil {
					failed = true
					fmt.Fprintf(&report, "[-]%s failed: %v\n", c.name, err)
				} else {
					fmt.Fprintf(&report, "[+]%s ok\n", c.name)
				}
			}
			if failed {
				http.Error(w, report.String(), http.StatusServiceUnavailable)
				return
			}
			if query.Has("verbose") {
				fmt.Fprint(w, report.String())
			}
			fmt.Fprintln(w, "ok")
		})
	}
	handle(path, checks...)
	for _, c := range checks {
		handle(path+"/"+c.name, c)
	}
}
