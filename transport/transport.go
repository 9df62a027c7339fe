package transport

import (
	"cmp"
	"context"
	"crypto/x509"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/busy"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/rpc/dial"
)

// Transport implements raft.Transport over gRPC. Create it with New, register it on a gRPC server,
// pass it to raft.NewRaft, and finally call Close. It is safe for concurrent use.
type Transport struct {
	cfg    Config
	member Member
	busy   *busy.Meter // may be nil

	// self is sent with every RPC and with most responses. It is only replaced while mu is held.
	self     atomic.Pointer[self]
	parsed   memo[string, Identity]            // decoded identities, by their encoding
	verified memo[*x509.Certificate, verified] // verified client certificates

	// rpcs is the channel returned by Consumer. It is unbuffered, so an RPC has either been received
	// by raft or still belongs to its handler, which returns once the sender is gone.
	rpcs chan raft.RPC
	// submitting is held for reading while a request waits for raft. No writer ever waits for it.
	submitting sync.RWMutex

	failover Failover
	newestStream

	registered atomic.Bool                  // Register has succeeded
	installing atomic.Pointer[installation] // the latest snapshot that raft has started to read

	storing atomic.Pointer[raft.AppendEntriesRequest] // entries that raft is storing or is about to; may be nil

	// ctx is canceled by Close, which ends all incoming and outgoing RPCs.
	ctx  context.Context
	stop context.CancelCauseFunc

	senders *wait.Pool // for sendAhead

	mu struct {
		sync.Mutex                  // never held across an RPC
		closed     bool             // no more peers can be added
		peers      map[string]*peer // by member id
	}
}

var (
	_ raft.Transport   = (*Transport)(nil)
	_ raft.WithPreVote = (*Transport)(nil)
	_ raft.WithClose   = (*Transport)(nil)
)

// New returns a transport. It does not open any connections or start any goroutines.
func New(cfg Config) (*Transport, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	t := &Transport{
		cfg:    cfg,
		member: unattached(),
		busy:   cfg.Busy,
		rpcs:   make(chan raft.RPC),
	}
	t.ctx, t.stop = context.WithCancelCause(context.Background())
	t.failover = Failover{t: t, lost: make(chan struct{}, 1)}
	t.senders = wait.NewPool(t.ctx)
	if cfg.Dial == nil {
		t.cfg.Dial = dial.New(t.ctx).Dial
	}
	t.self.Store(newSelf(Identity{Cluster: cfg.Cluster, Group: cfg.Group, From: cfg.ID, Addr: cfg.Addr,
		Incarnation: cfg.Incarnation, Since: cfg.Since, Starts: cfg.Starts, Release: cfg.Release}))
	t.mu.peers = make(map[string]*peer)
	return t, nil
}

// Consumer returns the channel on which raft receives RPCs.
func (t *Transport) Consumer() <-chan raft.RPC { return t.rpcs }

// LocalAddr returns Config.Addr.
func (t *Transport) LocalAddr() raft.ServerAddress { return raft.ServerAddress(t.cfg.Addr) }

// EncodePeer returns addr, as Jille's transport does. In place of Config.Addr, it returns the address from UpdateIdentity.
func (t *Transport) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte {
	if addr == t.LocalAddr() {
		return []byte(cmp.Or(t.self.Load().Addr, t.cfg.Addr))
	}
	return []byte(addr)
}

// DecodePeer is the inverse of EncodePeer.
func (t *Transport) DecodePeer(b []byte) raft.ServerAddress { return raft.ServerAddress(b) }

// SetHeartbeatHandler does nothing. raft's heartbeat handler runs concurrently with its main loop
// and can decrease the term (hashicorp/raft#695). Instead, heartbeats go through Consumer.
func (t *Transport) SetHeartbeatHandler(func(raft.RPC)) {}

// AppendEntriesPipeline is not supported, because raft's pipelining can deadlock
// (hashicorp/raft#611, #612). SendAhead keeps several appends in flight instead.
func (t *Transport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// Close ends all outgoing RPCs and closes the connections. From then on, handlers return
// UNAVAILABLE and end their streams. Close does not wait for handlers, because they belong to the
// server. Further calls do nothing.
func (t *Transport) Close() error {
	t.stop(raft.ErrTransportShutdown)
	t.mu.Lock()
	t.mu.closed = true
	peers := t.mu.peers
	t.mu.peers = nil
	t.mu.Unlock()
	for _, p := range peers {
		p.close()
	}
	return nil
}
