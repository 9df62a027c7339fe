package dial

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"
)

const (
	// lookUpTimeout allows for several name servers that do not answer.
	lookUpTimeout = time.Minute
	// freshTimeout is how long a caller waits for a new answer if there is an older one.
	freshTimeout = 250 * time.Millisecond
	// maxNames limits the number of remembered names.
	maxNames = 1024
)

// names resolves host names. A look-up outlives the caller that started it, and its answer serves
// the next caller. So attempts with a short timeout succeed even if every look-up takes longer.
type names struct {
	life   context.Context
	lookUp func(ctx context.Context, host string) ([]net.IPAddr, error)

	mu sync.Mutex // protects by and its values
	by map[string]*name
}

// name is what is known about one host:port.
type name struct {
	ips     []net.IPAddr  // the latest answer
	err     error         // of the latest look-up
	running chan struct{} // closed when the look-up ends; nil if there is none
	uses    int           // how often the addresses were handed out
}

// resolve returns at least one address of host. The first one differs from call to call.
func (n *names) resolve(ctx context.Context, host, port string) ([]net.IPAddr, error) {
	x, ended, known := n.refresh(host, port)
	var impatient <-chan time.Time
	if known {
		impatient = time.After(freshTimeout)
	}
	select {
	case <-ended:
	case <-impatient:
	case <-ctx.Done():
		return nil, &net.DNSError{Name: host, Err: "no answer yet", IsTimeout: true, UnwrapErr: ctx.Err()}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(x.ips) == 0 {
		return nil, x.err
	}
	first := x.uses % len(x.ips)
	x.uses++
	return slices.Concat(x.ips[first:], x.ips[:first]), nil
}

// refresh starts a look-up unless one is running. known reports whether there is an older answer.
func (n *names) refresh(host, port string) (x *name, ended <-chan struct{}, known bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	key := net.JoinHostPort(host, port)
	if x = n.by[key]; x == nil {
		if len(n.by) >= maxNames {
			clear(n.by)
		}
		x = new(name)
		n.by[key] = x
	}
	if x.running == nil {
		x.running = make(chan struct{})
		go n.update(x, host)
	}
	return x, x.running, len(x.ips) > 0
}

// update looks host up. It keeps the old addresses if no name server answers, but not if one says
// that the name is gone.
func (n *names) update(x *name, host string) {
	ctx, cancel := context.WithTimeout(n.life, lookUpTimeout)
	defer cancel()
	ips, err := n.lookUp(ctx, host)
	if err == nil && len(ips) == 0 {
		err = &net.DNSError{Name: host, Err: "no such host", IsNotFound: true}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if dns, ok := errors.AsType[*net.DNSError](err); err == nil || (ok && dns.IsNotFound) {
		x.ips = ips
	}
	close(x.running)
	x.err, x.running = err, nil
}
