package main

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"
)

const (
	// maxPeerSeries limits how many IDs get series, because a caller can claim any ID.
	maxPeerSeries = 256
	// maxPingBytes is the size up to which a heartbeat measures the round trip rather than the
	// bandwidth.
	maxPingBytes = 1 << 10
)

// peerSeries measures the traffic between members.
type peerSeries struct {
	sentTo, receivedFrom, failures *prometheus.CounterVec
	roundTrips                     *prometheus.HistogramVec

	mu    sync.Mutex
	peers map[string]*peerCounts // by member ID
}

type peerCounts struct {
	sent, received, failures prometheus.Counter
	roundTrips               prometheus.Observer
}

func newPeerSeries() *peerSeries {
	counter := func(name, help, label string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, []string{label})
	}
	return &peerSeries{
		sentTo:       counter("etcd_network_peer_sent_bytes_total", "Size of the messages to a member.", "To"),
		receivedFrom: counter("etcd_network_peer_received_bytes_total", "Size of the messages from a member.", "From"),
		failures:     counter("etcd_network_peer_sent_failures_total", "Heartbeats, appends and vote requests that a member has not answered.", "To"),
		roundTrips: prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "etcd_network_peer_round_trip_time_seconds",
			Help: "Time until a member has answered a heartbeat.", Buckets: prometheus.ExponentialBuckets(0.0001, 2, 16)}, []string{"To"}),
		peers: map[string]*peerCounts{},
	}
}

func (p *peerSeries) collectors() []prometheus.Collector {
	return []prometheus.Collector{p.sentTo, p.receivedFrom, p.failures, p.roundTrips}
}

// peerDialOption returns the option for connections to other members.
func (p *peerSeries) peerDialOption() grpc.DialOption {
	return grpc.WithStatsHandler(peerStats{p, receiverOf})
}

// peerServerOption returns the option for the server of the peer port.
func (p *peerSeries) peerServerOption() grpc.ServerOption {
	return grpc.StatsHandler(peerStats{p, senderOf})
}

// receiverOf and senderOf read the metadata of package transport. They return "" for other calls.
func receiverOf(ctx context.Context) string {
	md, _ := metadata.FromOutgoingContext(ctx)
	return strings.Join(md["replkv-to"], "")
}

func senderOf(ctx context.Context) string {
	identity := strings.Join(metadata.ValueFromIncomingContext(ctx, "replkv-identity"), "")
	if fields := strings.SplitN(identity, ";", 5); len(fields) == 5 {
		return fields[3]
	}
	return ""
}

// of returns the counters for a member, or nil if it gets none.
func (p *peerSeries) of(id string) *peerCounts {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c := p.peers[id]; c != nil || len(p.peers) >= maxPeerSeries {
		return c
	}
	if _, err := strconv.ParseUint(id, 16, 64); err != nil {
		return nil
	}
	label := shortID(id)
	c := &peerCounts{p.sentTo.WithLabelValues(label), p.receivedFrom.WithLabelValues(label), p.failures.WithLabelValues(label), p.roundTrips.WithLabelValues(label)}
	p.peers[id] = c
	return c
}

// peerStats is a gRPC stats handler. other returns the ID of the member at the other end of a call.
type peerStats struct {
	series *peerSeries
	other  func(context.Context) string
}

// peerCall is a call between members.
type peerCall struct {
	*peerCounts
	raft, ping bool
	large      atomic.Bool
}

type peerCallKey struct{}

func (h peerStats) TagRPC(ctx context.Context, info *stats.RPCTagInfo) context.Context {
	call := &peerCall{peerCounts: h.series.of(h.other(ctx))}
	call.raft = strings.HasPrefix(info.FullMethodName, "/RaftTransport/")
	call.ping = info.FullMethodName == "/RaftTransport/AppendEntries" // entries normally use a stream
	return context.WithValue(ctx, peerCallKey{}, call)
}

func (peerStats) HandleRPC(ctx context.Context, event stats.RPCStats) {
	call, _ := ctx.Value(peerCallKey{}).(*peerCall)
	if call == nil || call.peerCounts == nil {
		return
	}
	switch e := event.(type) {
	case *stats.OutPayload:
		call.sent.Add(float64(e.WireLength))
		call.large.Store(e.WireLength > maxPingBytes)
	case *stats.InPayload:
		call.received.Add(float64(e.WireLength))
	case *stats.End:
		switch code := status.Code(e.Error); {
		case !e.Client:
		case code == codes.OK && call.ping && !call.large.Load():
			call.roundTrips.Observe(e.EndTime.Sub(e.BeginTime).Seconds())
		case call.raft && (code == codes.Unavailable || code == codes.DeadlineExceeded):
			call.failures.Inc()
		}
	}
}

func (peerStats) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }
func (peerStats) HandleConn(context.Context, stats.ConnStats)                       {}
