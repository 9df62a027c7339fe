package web

import (
	"context"
	"crypto/tls"
	"errors"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/serve/budget"
	"github.com/replkv/replkv/internal/serve/netlimit"
	"github.com/replkv/replkv/kv"
)

const (
	// headerBytes is how much of a request's head is read, so that a key that is far too long gets the usual error.
	headerBytes = 128 << 10
	// headerTimeout is for a handshake, and for the headers of a request.
	headerTimeout = 10 * time.Second
	// clientTimeout is for a body, for an answer, and for the next request.
	clientTimeout = 5 * time.Minute
	// lastAnswers is how long a store that has stopped still sends answers.
	lastAnswers = time.Second
	// connectionBytes is how much of the budget a connection may take, with its buffers and its garbage.
	connectionBytes = 256 << 10
)

// Port serves a Handler on a port of the store's own.
type Port struct {
	Handler *Handler
	// Limits is the listener of gRPC, whose limits on connections and incomplete requests both ports share.
	Limits *netlimit.Listener
	// TLS must require a certificate. If it is nil, only requests for this machine are served.
	TLS *tls.Config
	// Track, if set, learns of each connection that has passed its handshake. forget is called when that ends.
	Track func(*tls.Conn) (forget func())
	Log   *slog.Logger
}

// Serve closes l. It returns nil once done is closed. budget is the memory that is left for the store.
func (p *Port) Serve(l net.Listener, budget int64, done <-chan struct{}) error {
	conns := max(8, min(int(budget/connectionBytes), p.Limits.Limit()*3/4)) // some are left for gRPC
	shared := &limits{uploads: newBudget(budget), answers: newBudget(budget), polls: make(wait.Slots, conns*7/8)}
	links := listener{Listener: l, port: p, own: netlimit.New(l, conns), limits: shared}
	serving, stop := context.WithCancelCause(context.Background())
	srv := &http.Server{
		Handler:                      http.HandlerFunc(p.serve),
		DisableGeneralOptionsHandler: true,
		MaxHeaderBytes:               max(headerBytes, p.Handler.maxHeadBytes()),
		ReadHeaderTimeout:            headerTimeout,
		ReadTimeout:                  clientTimeout,
		WriteTimeout:                 clientTimeout,
		IdleTimeout:                  clientTimeout,
		ErrorLog:                     log.New(errorLog{p.Log}, "", 0),
		BaseContext:                  func(net.Listener) context.Context { return serving },
		ConnContext:                  withLink,
		ConnState:                    p.changed,
	}
	if p.TLS != nil {
		p.TLS.NextProtos = []string{"http/1.1"} // the limits rely on one request at a time
	}
	served := make(chan error, 1)
	go func() { served <- srv.Serve(links) }()
	select {
	case err := <-served:
		stop(kv.ErrClosed)
		return errors.Join(err, srv.Close())
	case <-done:
	}
	stop(kv.ErrClosed)
	ctx, cancel := context.WithTimeout(context.Background(), lastAnswers)
	defer cancel()
	if srv.Shutdown(ctx) != nil {
		srv.Close()
	}
	<-served
	return nil
}

func (p *Port) serve(w http.ResponseWriter, r *http.Request) {
	// A website can make its own name resolve to this machine, and reach it through a visitor's browser.
	if p.TLS == nil && !input.Loopback((&url.URL{Host: r.Host}).Hostname()) {
		protect(w)
		http.Error(w, "without TLS, the host of the URL must be localhost or 127.0.0.1", http.StatusForbidden)
		return
	}
	p.Handler.ServeHTTP(w, r)
}

// changed is the server's ConnState.
func (p *Port) changed(c net.Conn, state http.ConnState) {
	netlimit.HTTPState(c, state)
	secured, ok := c.(*tls.Conn)
	if !ok {
		return
	}
	switch l := secured.NetConn().(*link); {
	case state == http.StateActive && l.forget == nil && p.Track != nil:
		l.forget = p.Track(secured)
	case state == http.StateClosed && l.forget != nil:
		l.forget()
	case state == http.StateClosed:
		p.Handler.Audit.Handshake(c.RemoteAddr(), secured.Handshake()) // which returns its earlier result
	}
}

// errorLog receives the log of net/http.
type errorLog struct{ log *slog.Logger }

func (e errorLog) Write(line []byte) (int, error) {
	if text := strings.TrimSpace(string(line)); !strings.Contains(text, "TLS handshake error") { // the audit log has those, at a limited rate
		e.log.Error("could not serve HTTP", "error", text)
	}
	return len(line), nil
}

// limits are shared by the connections of a Port.
type limits struct {
	uploads, answers *budget.Semaphore
	polls            wait.Slots // fewer than the connections, or else each new one would close that of another list that waits
}

type listener struct {
	net.Listener
	port   *Port
	own    *netlimit.Listener // only limits the number of connections
	limits *limits
}

func (l listener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	own := l.own.Adopt(raw)
	c := &link{Conn: l.port.Limits.Adopt(own), own: own, limits: l.limits}
	if c.tcp, _ = raw.(*net.TCPConn); c.tcp != nil {
		limitUnsent(c.tcp)
	}
	if l.port.TLS == nil {
		return c, nil
	}
	return tls.Server(c, l.port.TLS), nil
}

// link is a connection of a Port, below TLS. A nil *link limits nothing.
type link struct {
	net.Conn
	*limits
	own    net.Conn     // as listener.own knows it
	tcp    *net.TCPConn // nil for other networks
	forget func()       // see Port.Track

	uploader   budget.Client
	downloader budget.Client
}

type linkKey struct{}

func withLink(ctx context.Context, c net.Conn) context.Context {
	if secured, ok := c.(*tls.Conn); ok {
		c = secured.NetConn()
	}
	return context.WithValue(ctx, linkKey{}, c)
}

func linkOf(ctx context.Context) *link {
	l, _ := ctx.Value(linkKey{}).(*link)
	return l
}

// received reports that what has arrived so far no longer belongs to an incomplete request.
func (l *link) received() {
	if l != nil {
		netlimit.HTTPState(l, http.StateIdle)
	}
}

// reset closes the connection, and drops what the kernel has not sent yet.
func (l *link) reset() {
	if l.tcp != nil {
		l.tcp.SetLinger(0)
	}
	l.Close()
}
