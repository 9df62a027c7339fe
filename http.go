package replkv

import (
	"fmt"
	"net"
	"net/http"

	"github.com/replkv/replkv/internal/serve/netlimit"
	"github.com/replkv/replkv/internal/serve/service"
	"github.com/replkv/replkv/internal/serve/web"
)

// ClientHandler serves the keys over HTTP on the application's own server. It refuses every call with
// status 403 unless you pass [Authorize] or [AllowAll]. docs/http.md describes the routes:
//
//	GET    /v1/keys/KEY                        the value, and the header Replkv-Revision
//	PUT    /v1/keys/KEY?ttl=1h&if-revision=N   the body is the value; revision 0 means a new key
//	DELETE /v1/keys/KEY?if-revision=N
//	GET    /v1/keys?prefix=P&wait=N            a page of items; wait holds it back until a change
//
// Authenticate callers in a handler around this one, and pass them to Authorize in the request's
// context. gRPC's interceptors do not run, and headers never become metadata. To serve the routes
// below a path, use [http.StripPrefix]. Your handlers must not read the body, as [http.Request.FormValue]
// does, and one that replaces it must set ContentLength.
//
// Your server limits connections, their time and their memory. A list that waits gets up to 50 s on top of
// the server's WriteTimeout. If your handlers wrap the ResponseWriter without a method Unwrap, the list
// returns before that timeout instead. It also returns before the deadline of the request's context. It
// ends with status 503 when the store or the server begins to shut down, or after 12 s without a leader.
func (db *DB) ClientHandler(opts ...ServiceOption) http.Handler { return db.webHandler(opts...) }

func (db *DB) webHandler(opts ...ServiceOption) *web.Handler {
	o, _ := db.serviceOptions(opts) // each caller gets the error
	keys := service.NewKeys(serviceBackend{db}, o)
	return &web.Handler{
		Store:         keys,
		Audit:         db.audit,
		KeyBytes:      db.cfg.MaxKeyBytes,
		ValueBytes:    db.cfg.MaxValueBytes,
		Stopping:      db.clients().polls,
		Shutdowns:     &db.clients().servers,
		AwaitNoLeader: db.node.AwaitNoLeader,
	}
}

// ServeHTTPS serves the routes of [DB.ClientHandler] to the holders of credentials from
// "replkv secret issue --pem". They have the same rights as on the store's own port, and share its
// limits. The server's certificate fits the name or the address that a client connects to. Call it
// once, because the limits on memory in docs/limits.md apply to each listener.
//
// ServeHTTPS closes l. It returns nil once the store has stopped, and ErrInvalidConfig if the store
// has no Config.Secret.
func (db *DB) ServeHTTPS(l net.Listener) error {
	if l == nil {
		return fmt.Errorf("replkv: ServeHTTPS: %w: the listener is nil", ErrInvalidArgument)
	}
	if db.gate == nil {
		l.Close()
		return fmt.Errorf("replkv: ServeHTTPS: %w: it needs Secret; without one, mount ClientHandler on your own server", ErrInvalidConfig)
	}
	port := web.Port{
		Handler: db.webHandler(db.forCredentials),
		Limits:  db.listener.(*netlimit.Listener),
		TLS:     db.gate.HTTPS(),
		Track:   db.gate.Track,
		Log:     db.log,
	}
	if err := port.Serve(l, db.cfg.sizes().Budget, db.Done()); err != nil {
		return fmt.Errorf("replkv: ServeHTTPS: %w", err)
	}
	return nil
}
