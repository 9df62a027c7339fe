// Package web serves keys over HTTP, as docs/http.md describes. Its calls pass the same checks as
// those of gRPC, so rights, limits and the audit log have no second implementation.
//
// The routes can never change. So everything that the manual does not name is refused, which leaves
// space for additions.
package web

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/base/hint"
	"github.com/replkv/replkv/internal/rpc/audit"
	"github.com/replkv/replkv/internal/rpc/wire"
	"github.com/replkv/replkv/internal/serve/budget"
	"github.com/replkv/replkv/internal/serve/service"
	"github.com/replkv/replkv/kv"
)

// Handler serves the routes. Its fields must not change once it is in use.
type Handler struct {
	Store      service.Keys
	Audit      *audit.Log
	KeyBytes   int             // Config.MaxKeyBytes
	ValueBytes int             // Config.MaxValueBytes
	Stopping   context.Context // done once the member has begun to stop
	// Shutdowns has a context.Context for each *http.Server, which is done once its Shutdown has begun.
	// The handlers of a store share it, because a server keeps each hook for good.
	Shutdowns *sync.Map
	// AwaitNoLeader returns true once the member has known no leader for d, and false if ctx is done first.
	AwaitNoLeader func(ctx context.Context, d time.Duration) bool
}

// call is a request that is being served.
type call struct {
	*Handler
	ctx  context.Context // has the caller
	w    http.ResponseWriter
	r    *http.Request
	link *link // nil on the application's server

	bodyBegun bool // whether reading the body has begun
}

func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	protect(w)
	ctx := hint.MarkRemote(peer.NewContext(r.Context(), callerOf(r)))
	c := &call{Handler: h, ctx: ctx, w: w, r: r, link: linkOf(ctx)}
	switch err := c.serve(); err {
	case nil:
	case budget.ErrFull, errManyPolls, errLargeHead:
		w.Header().Set("Connection", "close") // which frees its memory for others
		fail(w, err)
	default:
		c.skipBody()
		fail(w, err)
	}
}

// serve returns an error only if it has not begun to answer.
func (c *call) serve() error {
	if slices.ContainsFunc(c.r.Header["Sec-Fetch-Site"], c.isOtherSite) {
		err := refuse(kv.ErrPermissionDenied, "the request comes from a page of another origin")
		c.Audit.Record(c.ctx, audit.Refused, "call refused", "origin", c.r.Header.Get("Origin"), "error", err)
		return err
	}
	if c.link != nil && headBytes(c.r) > c.maxHeadBytes() { // a list that waits would keep them
		return errLargeHead
	}
	req, err := parse(c.r.Method, c.r.URL, c.r.Header)
	if err != nil {
		return err
	}
	if req.op == opPut {
		return c.put(req)
	}
	if c.hasBody() { // its sender may believe that it contains a condition
		return invalid("only PUT takes a body; parameters belong in the URL")
	}
	c.link.received()
	switch req.op {
	case opGet:
		return c.get(req)
	case opDelete:
		return c.delete(req)
	}
	if req.wait != nil {
		return c.listAfterChange(req)
	}
	return c.list(req)
}

var errLargeHead = refuse(kv.ErrTooLarge, "the key or the headers are too long: the limits are MaxKeyBytes, and 16 KiB")

// maxHeadBytes has space for the longest key with every byte escaped, and for as much metadata as
// gRPC takes.
func (h *Handler) maxHeadBytes() int { return 3*h.KeyBytes + 16<<10 }

// headBytes returns about how much memory a request takes without its body.
func headBytes(r *http.Request) int {
	const entryBytes = 64
	n := len(r.RequestURI) + len(r.Host)
	for name := range r.Trailer {
		n += len(name) + entryBytes
	}
	for name, values := range r.Header {
		for _, value := range values {
			n += len(name) + len(value) + entryBytes
		}
	}
	return n
}

// isOtherSite judges a browser's header Sec-Fetch-Site. The store's own port has no pages, so a
// page with its origin has made its own name resolve to the member.
func (c *call) isOtherSite(site string) bool {
	return site == "cross-site" || site == "same-site" || (site == "same-origin" && c.link != nil)
}

// protect keeps browsers from running an answer or passing it to other sites, and caches from storing it.
func protect(w http.ResponseWriter) {
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cross-Origin-Resource-Policy", "same-origin")
	w.Header().Set("Cache-Control", "no-store")
}

// callerOf describes the caller as gRPC does. Headers do not become metadata, because an Authorize
// may trust metadata that an interceptor has checked.
func callerOf(r *http.Request) *peer.Peer {
	p := &peer.Peer{Addr: otherAddr(r.RemoteAddr)}
	if addr, err := netip.ParseAddrPort(r.RemoteAddr); err == nil {
		p.Addr = net.TCPAddrFromAddrPort(addr)
	}
	if r.TLS != nil {
		p.AuthInfo = credentials.TLSInfo{State: *r.TLS}
	}
	return p
}

type otherAddr string

func (otherAddr) Network() string  { return "http" }
func (a otherAddr) String() string { return string(a) }

func refuse(why error, format string, args ...any) error {
	return fmt.Errorf("%w: %s", why, fmt.Sprintf(format, args...))
}

func invalid(format string, args ...any) error { return refuse(kv.ErrInvalidArgument, format, args...) }

// fail answers with an error. An error that does not state its outcome has arisen before any write.
// The status follows from what a client of gRPC would receive. So the error of an Authorize gives
// 403, even if it wraps ErrNotFound.
func fail(w http.ResponseWriter, err error) {
	if _, hasOutcome := errors.AsType[*kv.Error](err); !hasOutcome && !isStatus(err) {
		err = &kv.Error{Outcome: kv.OutcomeNotDone, Err: err}
	}
	err = wire.ToStatus(err)
	s := status.Convert(err)
	var detail *replkvv1.ErrorDetail
	for _, d := range s.Details() {
		detail, _ = d.(*replkvv1.ErrorDetail)
	}
	answer(w, kv.HTTPStatus(wire.FromStatus(err)), struct {
		Error   string `json:"error"`
		Outcome string `json:"outcome"`
		Reason  string `json:"reason"`
	}{s.Message(), detail.GetOutcome().String(), detail.GetReason()})
}

func isStatus(err error) bool {
	_, ok := status.FromError(err)
	return ok
}

// answer sends a small value as JSON.
func answer(w http.ResponseWriter, code int, value any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(value) // it fails only if the caller has gone
}
