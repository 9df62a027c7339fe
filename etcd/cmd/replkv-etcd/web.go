package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"net"
	"net/http"
	"net/http/pprof"
	"slices"
	"strconv"
	"strings"

	"go.etcd.io/etcd/api/v3/version"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/etcd/internal/roster"
)

// webFlags contains the flags for HTTP on the client ports.
type webFlags struct {
	gateway, pprof bool
	origins, hosts listFlag
	metrics        string
}

func (w *webFlags) define(f *flag.FlagSet) {
	f.BoolVar(&w.gateway, "enable-grpc-gateway", true, "serve etcd's API as JSON at /v3/")
	f.BoolVar(&w.pprof, "enable-pprof", false, "serve Go profiles at /debug/pprof/ on the client port")
	f.StringVar(&w.metrics, "metrics", "basic", "basic, or extensive for histograms of gRPC calls")
	f.Var(&w.origins, "cors", "`origins` whose web pages may read responses (default all)")
	f.Var(&w.hosts, "host-whitelist", "`hosts` that HTTP requests without TLS may be addressed to (default all)")
}

// monitoringHandler serves the paths of --listen-metrics-urls.
func monitoringHandler(db *replkv.DB, votes func() error, metrics http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", metrics)
	handleHealth(mux, db, votes)
	return mux
}

// handler serves the HTTP paths that etcd offers to clients in addition to gRPC.
func (w *webFlags) handler(monitoring, gateway http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", monitoring)
	mux.HandleFunc("GET /version", serveVersion)
	if w.gateway {
		mux.Handle("/v3/", gateway)
		for _, old := range []string{"/v3beta/", "/v3alpha/"} {
			mux.HandleFunc(old, func(rw http.ResponseWriter, r *http.Request) {
				r = r.Clone(r.Context())
				r.URL.Path, r.URL.RawPath = "/v3/"+strings.TrimPrefix(r.URL.Path, old), ""
				gateway.ServeHTTP(rw, r)
			})
		}
	}
	if w.pprof {
		mux.HandleFunc("/debug/pprof/", pprof.Index)
		mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
		mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
		mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
		mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
	}
	return w.guard(mux)
}

// guard applies --host-whitelist and --cors.
func (w *webFlags) guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		host, _, err := net.SplitHostPort(r.Host)
		if err != nil {
			host = r.Host
		}
		if r.Context().Value(secureKey{}) == nil && !w.hosts.allows(host) {
			http.Error(rw, fmt.Sprintf("the host %q is not in --host-whitelist", host), http.StatusMisdirectedRequest)
			return
		}
		origin := "*"
		if !w.origins.allows(origin) {
			origin = r.Header.Get("Origin")
			rw.Header().Set("Vary", "Origin")
		}
		if w.origins.allows(origin) {
			rw.Header().Set("Access-Control-Allow-Origin", origin)
			rw.Header().Set("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE")
			rw.Header().Set("Access-Control-Allow-Headers", "accept, content-type, authorization")
		}
		if r.Method != http.MethodOptions {
			next.ServeHTTP(rw, r)
		}
	})
}

// allows reports whether the list is empty, or contains the word or *.
func (f listFlag) allows(word string) bool {
	return len(f) == 0 || slices.ContainsFunc(f, func(entry string) bool { return entry == "*" || strings.EqualFold(entry, word) })
}

type secureKey struct{}

// markTLS records whether a connection uses TLS. net/http cannot tell, because split has handled
// it.
func markTLS(ctx context.Context, c net.Conn) context.Context {
	if tlsOf(c) == nil {
		return ctx
	}
	return context.WithValue(ctx, secureKey{}, true)
}

func serveVersion(w http.ResponseWriter, _ *http.Request) {
	minor := version.Version[:strings.LastIndexByte(version.Version, '.')] + ".0"
	w.Header().Set("Content-Type", "application/json")
	json.NewEncoder(w).Encode(map[string]string{"etcdserver": version.Version, "etcdcluster": minor, "storage": minor})
}

// peerHandler serves the HTTP paths of etcd's peer port that tools use.
func peerHandler(db *replkv.DB, known *roster.Roster) http.Handler {
	type member struct {
		ID         uint64   `json:"id"`
		PeerURLs   []string `json:"peerURLs"`
		IsLearner  bool     `json:"isLearner,omitempty"`
		Name       string   `json:"name,omitempty"`
		ClientURLs []string `json:"clientURLs,omitempty"`
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /version", serveVersion)
	mux.HandleFunc("GET /members", func(w http.ResponseWriter, r *http.Request) {
		known.Glance(r.Context())
		members := []member{}
		for _, m := range known.List() {
			members = append(members, member{m.ID, m.PeerURLs, m.IsLearner, m.Name, m.ClientURLs})
		}
		cluster := db.Status().Cluster
		w.Header().Set("X-Etcd-Cluster-ID", strconv.FormatUint(binary.BigEndian.Uint64(cluster[:]), 16))
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(members)
	})
	return mux
}
