package memnet

import (
	"io"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
)

// bufferBytes limits how much data is buffered in each direction of a connection.
const bufferBytes = 128 << 10

// A link is a connection. It has two ends, and one half for each direction. halves[i] carries the
// data written at ends[i].
type link struct {
	net    *Network
	ends   [2]*conn
	mu     sync.Mutex // protects the halves; never held while waiting
	halves [2]half
}

// A half is one direction of a link.
//
// Invariant: bytes is the total length of the segments and never exceeds bufferBytes. Segments
// become due in the order in which they were written.
type half struct {
	pathState
	segments []segment
	bytes    int
	ended    bool  // the writer has closed its end; the reader receives EOF after the segments
	failed   error // the writer's host was killed; the reader receives this error unless the path is cut
	random   *rand.Rand

	readable, writable chan struct{} // receive a token when the state changes
}

type segment struct {
	data []byte
	due  time.Time
}

func (n *Network) newLinkLocked(local, remote string) *link {
	k := &link{net: n}
	addrs := [2]string{local, remote}
	for i := range k.ends {
		k.ends[i] = &conn{
			link: k, i: i, host: host(addrs[i]), local: Addr(addrs[i]), remote: Addr(addrs[1-i]),
			reading: make(chan struct{}, 1), writing: make(chan struct{}, 1), done: make(chan struct{}),
			readDeadline: newDeadline(), writeDeadline: newDeadline(),
		}
	}
	for i := range k.halves {
		h := &k.halves[i]
		h.pathState = n.mu.paths[path{k.ends[i].host, k.ends[1-i].host}]
		h.random = rand.New(rand.NewPCG(uint64(n.mu.nextPort), uint64(i))) // a fixed seed makes runs reproducible
		h.readable, h.writable = make(chan struct{}, 1), make(chan struct{}, 1)
	}
	n.mu.links = append(n.mu.links, k)
	return k
}

func (k *link) between(a, b string) bool {
	x, y := k.ends[0].host, k.ends[1].host
	return x == a && y == b || x == b && y == a
}

// set changes the state of the halves that use path p.
func (k *link) set(p path, s pathState) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for i := range k.halves {
		if (path{k.ends[i].host, k.ends[1-i].host}) == p {
			k.halves[i].pathState = s
		}
	}
	k.wakeLocked()
}

func (k *link) wakeLocked() {
	for i := range k.halves {
		wait.Wake(k.halves[i].readable)
		wait.Wake(k.halves[i].writable)
	}
}

// reset makes both ends fail.
func (k *link) reset(err error) {
	for _, c := range k.ends {
		c.fail(err)
	}
	k.net.forget(k)
}

// silence resets all that host h sends on these links, at one instant. Otherwise a peer could notice the loss of h on one
// link, and still get an answer on another. The caller must hold the network's lock.
func silence(links []*link, h string) {
	for _, k := range links {
		k.mu.Lock()
	}
	for _, k := range links {
		for i, c := range k.ends {
			if c.host == h {
				k.halves[i].failed = syscall.ECONNRESET
				k.wakeLocked()
			}
		}
		k.mu.Unlock()
	}
}

// kill makes the ends on host h fail.
func (k *link) kill(h string) {
	for _, c := range k.ends {
		if c.host == h {
			c.fail(syscall.ENETDOWN)
		}
	}
	k.forgetIfDone()
}

// forgetIfDone removes the link from the network once both ends are done.
func (k *link) forgetIfDone() {
	for _, c := range k.ends {
		select {
		case <-c.done:
		default:
			return
		}
	}
	k.net.forget(k)
}

// conn is one end of a link. It is safe for concurrent use: reads are serialized, and so are
// writes.
type conn struct {
	link          *link
	i             int // index in link.ends
	host          string
	local, remote Addr

	reading, writing            chan struct{} // locks that can be awaited with a deadline
	readDeadline, writeDeadline *deadline

	once sync.Once
	err  error // why done was closed
	done chan struct{}
}

func (c *conn) in() *half  { return &c.link.halves[1-c.i] }
func (c *conn) out() *half { return &c.link.halves[c.i] }

func (c *conn) Read(b []byte) (int, error) {
	n, err := c.locked(c.reading, c.readDeadline, func() (int, error) { return c.read(b) })
	if err != nil && err != io.EOF {
		err = opError("read", string(c.remote), err)
	}
	return n, err
}

func (c *conn) Write(b []byte) (int, error) {
	n, err := c.locked(c.writing, c.writeDeadline, func() (int, error) { return c.write(b) })
	if err != nil {
		err = opError("write", string(c.remote), err)
	}
	return n, err
}

func (c *conn) locked(lock chan struct{}, d *deadline, f func() (int, error)) (int, error) {
	select {
	case lock <- struct{}{}:
		defer func() { <-lock }()
		return f()
	case <-d.passed():
		return 0, os.ErrDeadlineExceeded
	case <-c.done:
		return 0, c.err
	}
}

func (c *conn) read(b []byte) (int, error) {
	h := c.in()
	for {
		if err := c.ended(c.readDeadline); err != nil {
			return 0, err
		}
		n, delay, err := c.tryRead(b)
		if n > 0 || err != nil || len(b) == 0 {
			return n, err
		}
		if err := c.wait(h.readable, delay, c.readDeadline); err != nil {
			return 0, err
		}
	}
}

// tryRead reads the data that has arrived. If delay is positive, more data will arrive after that
// time.
func (c *conn) tryRead(b []byte) (n int, delay time.Duration, err error) {
	c.link.mu.Lock()
	defer c.link.mu.Unlock()
	h := c.in()
	if h.cut {
		return 0, 0, nil
	}
	if h.failed != nil {
		return 0, 0, h.failed
	}
	now := time.Time{}
	for n < len(b) && len(h.segments) > 0 && !h.losesLocked(h.segments[0]) {
		s := &h.segments[0]
		if !s.due.IsZero() {
			if now.IsZero() {
				now = time.Now()
			}
			if d := s.due.Sub(now); d > 0 {
				delay = d
				break
			}
		}
		m := copy(b[n:], s.data)
		n += m
		if s.data = s.data[m:]; len(s.data) == 0 {
			h.segments[0] = segment{}
			h.segments = h.segments[1:]
		}
	}
	if n > 0 {
		h.bytes -= n
		wait.Wake(h.writable)
	} else if h.ended && len(h.segments) == 0 && len(b) > 0 {
		err = io.EOF
	}
	return n, delay, err
}

func (c *conn) write(b []byte) (n int, err error) {
	for {
		if err := c.ended(c.writeDeadline); err != nil {
			return n, err
		}
		m, delay, err := c.tryWrite(b[n:])
		if n += m; n == len(b) || err != nil {
			return n, err
		}
		if err := c.wait(c.out().writable, delay, c.writeDeadline); err != nil {
			return n, err
		}
	}
}

// tryWrite queues as much of b as there is space for. If delay is positive, the caller should try
// again after that time.
//
// If the other end has closed, writes do not fail until all data sent to this end has arrived. TCP
// never fails a write while the reader on the same connection is still waiting for data. If this
// network did, gRPC would retry in a busy loop while waiting for its reader, and the fake clock
// would never advance.
func (c *conn) tryWrite(b []byte) (n int, delay time.Duration, err error) {
	c.link.mu.Lock()
	defer c.link.mu.Unlock()
	h, back := c.out(), c.in()
	if gone := back.ended || back.failed != nil; gone && !h.cut && !back.heldLocked() {
		if delay = back.underWayLocked(); delay == 0 {
			return 0, 0, syscall.EPIPE
		}
	}
	if n = min(len(b), bufferBytes-h.bytes); n == 0 {
		return 0, delay, nil
	}
	s := segment{data: append([]byte(nil), b[:n]...)}
	s.due = h.dueLocked(n)
	h.segments = append(h.segments, s)
	h.bytes += n
	wait.Wake(h.readable)
	return n, delay, nil
}

func (h *half) losesLocked(s segment) bool { return h.mtu > 0 && len(s.data) > h.mtu }

// heldLocked reports whether the reader cannot reach the end of the stream until the path changes.
func (h *half) heldLocked() bool {
	return h.cut || h.failed == nil && slices.ContainsFunc(h.segments, h.losesLocked)
}

// underWayLocked returns how long it will take until all data in flight has arrived, or 0 if there
// is none.
func (h *half) underWayLocked() time.Duration {
	if k := len(h.segments); k > 0 && h.failed == nil {
		return max(0, time.Until(h.segments[k-1].due))
	}
	return 0
}

// dueLocked returns when n bytes written now will arrive. The zero time means immediately.
func (h *half) dueLocked(n int) (due time.Time) {
	late := h.delay
	if h.jitter > 0 {
		late += time.Duration(h.random.Int64N(int64(h.jitter)))
	}
	if late > 0 || h.rate > 0 {
		due = time.Now().Add(late)
	}
	if k := len(h.segments); k > 0 && due.Before(h.segments[k-1].due) {
		due = h.segments[k-1].due // later data must not overtake earlier data
	}
	if h.rate > 0 {
		due = due.Add(time.Duration(n) * time.Second / time.Duration(h.rate))
	}
	return due
}

// ended returns why this end can no longer be used, or nil if it still can.
func (c *conn) ended(d *deadline) error {
	select {
	case <-c.done:
		return c.err
	default:
	}
	select {
	case <-d.passed():
		return os.ErrDeadlineExceeded
	default:
		return nil
	}
}

// wait waits for a token, but no longer than d if d is positive.
func (c *conn) wait(ready <-chan struct{}, d time.Duration, dl *deadline) error {
	var timer <-chan time.Time
	if d > 0 {
		t := time.NewTimer(d)
		defer t.Stop()
		timer = t.C
	}
	select {
	case <-ready:
	case <-timer:
	case <-dl.passed():
		return os.ErrDeadlineExceeded
	case <-c.done:
		return c.err
	}
	return nil
}

// Close closes this end immediately. The other end can still read everything that was written,
// followed by io.EOF.
func (c *conn) Close() error {
	c.link.mu.Lock()
	c.out().ended = true
	c.link.mu.Unlock()
	c.fail(net.ErrClosed)
	c.link.forgetIfDone()
	return nil
}

func (c *conn) fail(err error) {
	c.once.Do(func() {
		c.err = err
		close(c.done)
	})
	c.readDeadline.set(time.Time{}) // stops the timers
	c.writeDeadline.set(time.Time{})
	c.link.mu.Lock()
	c.link.wakeLocked()
	c.link.mu.Unlock()
}

func (c *conn) LocalAddr() net.Addr  { return c.local }
func (c *conn) RemoteAddr() net.Addr { return c.remote }

func (c *conn) SetDeadline(t time.Time) error {
	c.readDeadline.set(t)
	c.writeDeadline.set(t)
	return nil
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.readDeadline.set(t)
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.writeDeadline.set(t)
	return nil
}
