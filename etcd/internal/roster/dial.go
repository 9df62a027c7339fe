package roster

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/replkv/replkv/etcd/internal/endpoint"
	"github.com/replkv/replkv/internal/base/wait"
)

// headStart is how long a URL is tried alone before the member's next one is tried, too.
const headStart = 300 * time.Millisecond

// Dial connects to the member that the store knows at addr. If that address does not answer, Dial
// tries the member's other peer URLs. It is the store's Config.Dial.
func (r *Roster) Dial(ctx context.Context, addr string) (net.Conn, error) {
	urls := r.candidates(addr)
	if len(urls) == 1 {
		return r.cfg.Dial(ctx, urls[0])
	}
	return wait.First(ctx, len(urls), headStart, func(ctx context.Context, i int) (net.Conn, error) { return r.cfg.Dial(ctx, urls[i]) })
}

func (r *Roster) dialer(addr string) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, _ string) (net.Conn, error) { return r.Dial(ctx, addr) }
}

// candidates returns the URLs of the member at addr, beginning with the one for addr.
func (r *Roster) candidates(addr string) endpoint.List {
	r.mu.Lock()
	defer r.mu.Unlock()
	fallback := endpoint.List{r.cfg.Listen.At(addr)}
	id := r.Entries.at(r.Members, fallback)
	for _, m := range r.Members {
		if m.Addr == addr {
			id = m.ID
		}
	}
	if len(r.Members) == 0 { // a new member has only --initial-cluster
		for guess, e := range r.Entries {
			if e.urls().Has(addr) {
				id = guess
			}
		}
	}
	urls := r.Entries[id].urls()
	if !urls.Has(addr) {
		return append(fallback, urls...)
	}
	slices.SortStableFunc(urls, func(a, b endpoint.URL) int { return count(b.Addr() == addr) - count(a.Addr() == addr) })
	return urls
}
