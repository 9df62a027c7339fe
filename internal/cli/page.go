package cli

import (
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/internal/serve/netlimit"
	"github.com/replkv/replkv/statuspage"
)

// Page contains the flags of the status page.
type Page struct {
	addr    string
	Options statuspage.Options
}

// Define adds the flags.
func (p *Page) Define(f Flags) {
	f.StringVar(&p.addr, "status-page", "", "`host:port` for a web page that shows the state of the cluster, such as 127.0.0.1:8080")
	f.BoolVar(&p.Options.Keys, "status-keys", false, "show all keys and values on the status page, to everyone who can open it")
}

// Check returns an error unless the address is one that only this host can reach, or the page is off.
func (p *Page) Check() (err error) {
	if input.Bare(p.addr) == "" {
		p.addr = ""
		if p.Options.Keys {
			return BadUsage("--status-keys needs --status-page, such as --status-page 127.0.0.1:8080")
		}
		return nil
	}
	if input.HasTLSScheme(p.addr) {
		return BadUsage("--status-page: this port does not use TLS: write it as host:port")
	}
	if p.addr, err = input.Addr(p.addr); err != nil {
		return BadUsage("--status-page: %v", err)
	}
	if !IsLocal(p.addr) {
		return BadUsage("--status-page: other hosts may reach %s, and the page has no login: use an address such as 127.0.0.1:8080", p.addr)
	}
	return nil
}

// IsLocal reports whether only this host can reach an address, which may lack its port.
func IsLocal(addr string) bool {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		addr = host
	}
	return input.Loopback(addr)
}

// Record makes a store report its events to the page.
func (p *Page) Record(cfg *replkv.Config) {
	p.Options.Events = new(statuspage.Recorder)
	cfg.Events = p.Options.Events.Listen(cfg.Events)
}

// Serve is ServeHTTP for the page.
func (p *Page) Serve(db *replkv.DB, serving func(what, url string)) (stop func(), err error) {
	if p.addr == "" {
		return func() {}, nil
	}
	return ServeHTTP("status page", p.addr, LocalOnly(statuspage.New(db, p.Options)), serving)
}

// IdleTimeout is how long an HTTP connection may wait for its next request. It ends no response
// that is still being sent.
const IdleTimeout = 5 * time.Minute

// maxWebConnections limits each port of ServeHTTP. Callers need no login there, and must not take
// the store's descriptors.
const maxWebConnections = 128

// ServeHTTP serves h until stop is called, and passes its URL to serving. If addr is "", it does
// nothing.
func ServeHTTP(what, addr string, h http.Handler, serving func(what, url string)) (stop func(), err error) {
	if addr == "" {
		return func() {}, nil
	}
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	serving(what, "http://"+l.Addr().String())
	srv := &http.Server{Handler: h, ReadHeaderTimeout: 5 * time.Second, IdleTimeout: IdleTimeout, ConnState: netlimit.HTTPState}
	go srv.Serve(netlimit.New(l, min(maxWebConnections, netlimit.DefaultLimit()/2)))
	return func() { srv.Close(); l.Close() }, nil
}

// LocalOnly rejects requests for host names other than localhost. Otherwise, a website could make
// its own name resolve to this host and read the page through a visitor's browser.
func LocalOnly(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !IsLocal(r.Host) {
			http.Error(w, "open this page as http://localhost", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}
