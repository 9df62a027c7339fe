package dial

import (
	"context"
	"errors"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
)

// MayComeLate reports whether listening has failed for a reason that often passes soon after a
// machine has started: it does not have the address yet, or cannot look up its name.
func MayComeLate(err error) bool {
	_, lookUp := errors.AsType[*net.DNSError](err)
	return lookUp || LacksAddress(err)
}

// LacksAddress reports whether listening has failed because the machine does not have the address.
func LacksAddress(err error) bool {
	const onWindows = syscall.Errno(10049) // WSAEADDRNOTAVAIL
	return errors.Is(err, syscall.EADDRNOTAVAIL) || errors.Is(err, onWindows)
}

// listenEvery is the pause between two attempts to listen.
const listenEvery = 250 * time.Millisecond

// Late is a listener for an address that the machine does not have yet. Accept keeps trying to
// listen.
type Late struct {
	addr   string
	listen func(ctx context.Context, network, addr string) (net.Listener, error)
	ctx    context.Context
	close  context.CancelFunc

	mu    sync.Mutex // guards the fields below
	bound net.Listener
	err   error
}

// ListenLate returns a listener for addr. err is why the first attempt has failed.
func ListenLate(addr string, err error) *Late {
	l := &Late{addr: addr, listen: new(net.ListenConfig).Listen, err: err}
	l.ctx, l.close = context.WithCancel(context.Background())
	return l
}

// Err returns why the latest attempt has failed, or nil once l listens.
func (l *Late) Err() error {
	_, err := l.state()
	return err
}

func (l *Late) state() (net.Listener, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bound, l.err
}

// Accept implements net.Listener. Calls must not overlap.
func (l *Late) Accept() (net.Conn, error) {
	for {
		bound, err := l.state()
		switch {
		case bound != nil:
			return bound.Accept()
		case !MayComeLate(err) && l.ctx.Err() == nil:
			return nil, err
		case wait.Pause(l.ctx, nil, listenEvery) != nil:
			return nil, net.ErrClosed
		}
		bound, err = l.listen(l.ctx, "tcp", l.addr)
		l.mu.Lock()
		l.bound, l.err = bound, err
		if err == nil && l.ctx.Err() != nil {
			bound.Close()
		}
		l.mu.Unlock()
	}
}

// Close implements net.Listener.
func (l *Late) Close() error {
	l.close()
	if bound, _ := l.state(); bound != nil {
		return bound.Close()
	}
	return nil
}

// Addr implements net.Listener.
func (l *Late) Addr() net.Addr {
	if bound, _ := l.state(); bound != nil {
		return bound.Addr()
	}
	return wanted(l.addr)
}

type wanted string

func (wanted) Network() string  { return "tcp" }
func (w wanted) String() string { return string(w) }
