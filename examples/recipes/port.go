package recipes

import (
	"net/http"
	"strings"
	"time"

	"google.golang.org/grpc"
)

// OnePort returns an HTTP server that passes gRPC calls to calls and all other requests to pages.
func OnePort(calls *grpc.Server, pages http.Handler) *http.Server {
	srv := &http.Server{Protocols: new(http.Protocols), ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 5 * time.Minute}
	srv.Protocols.SetHTTP1(true)
	srv.Protocols.SetHTTP2(true)
	srv.Protocols.SetUnencryptedHTTP2(true) // for gRPC without TLS
	srv.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor == 2 && strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc") {
			calls.ServeHTTP(w, r)
		} else {
			pages.ServeHTTP(w, r)
		}
	})
	return srv
}
