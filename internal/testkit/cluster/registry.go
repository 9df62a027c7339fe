package cluster

import (
	"context"
	"slices"
	"sync"

	"github.com/replkv/replkv/internal/bridge/hook"
)

// Name resolves to the members that a Registry lists.
const Name = "app:1"

// Registry is the name server of a cluster whose members have Config.Voters. It is safe for
// concurrent use.
type Registry struct {
	mu     sync.Mutex // protects the fields below
	addrs  []string
	answer func(asker string, listed []string) []string
}

// List makes Name resolve to an address, or no longer.
func (r *Registry) List(addr string, listed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.addrs = slices.DeleteFunc(r.addrs, func(a string) bool { return a == addr }); listed {
		r.addrs = append(r.addrs, addr)
	}
}

// Listed returns the addresses that Name resolves to.
func (r *Registry) Listed() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.addrs)
}

// Distort makes answer decide what each member is told. nil restores the true answers. answer must
// not call r.
func (r *Registry) Distort(answer func(asker string, listed []string) []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.answer = answer
}

// For returns the name server as the member at addr sees it.
func (r *Registry) For(addr string) hook.Names { return resolver{r, addr} }

// resolver implements hook.Names for the member at addr.
type resolver struct {
	*Registry
	addr string
}

func (r resolver) LookUp(context.Context, string) ([]string, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.answer != nil {
		return r.answer(r.addr, slices.Clone(r.addrs)), nil
	}
	return slices.Clone(r.addrs), nil
}

func (r resolver) Own(addrs []string) (string, bool) { return r.addr, slices.Contains(addrs, r.addr) }
