package main

import (
	"context"
	"slices"

	grpcprom "github.com/grpc-ecosystem/go-grpc-middleware/providers/prometheus"
	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
)

// clientSeries counts the calls of clients.
type clientSeries struct {
	calls                  *grpcprom.ServerMetrics
	sent, received, failed prometheus.Counter
	pending                prometheus.Gauge
}

func newClientSeries(extensive bool) *clientSeries {
	var opts []grpcprom.ServerMetricsOption
	if extensive {
		opts = append(opts, grpcprom.WithServerHandlingTimeHistogram())
	}
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	return &clientSeries{
		calls:    grpcprom.NewServerMetrics(opts...),
		sent:     counter("etcd_network_client_grpc_sent_bytes_total", "Size of the messages to clients."),
		received: counter("etcd_network_client_grpc_received_bytes_total", "Size of the messages from clients."),
		failed:   counter("etcd_server_proposals_failed_total", "Writes of clients that ended without an answer from the cluster."),
		pending:  prometheus.NewGauge(prometheus.GaugeOpts{Name: "etcd_server_proposals_pending", Help: "Writes of clients in progress."}),
	}
}

func (c *clientSeries) collectors() []prometheus.Collector {
	return []prometheus.Collector{c.calls, c.sent, c.received, c.failed, c.pending}
}

// clientServerOptions returns the options for the server of the client port.
func (c *clientSeries) clientServerOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.ChainUnaryInterceptor(c.calls.UnaryServerInterceptor(), c.countWrite),
		grpc.ChainStreamInterceptor(c.calls.StreamServerInterceptor()),
		grpc.ForceServerCodecV2(countingCodec{encoding.GetCodecV2(proto.Name), c}),
	}
}

// countWrite counts what etcd calls proposals. A write that the cluster refuses has not failed in
// that sense.
func (c *clientSeries) countWrite(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	if !isWrite(req) {
		return next(ctx, req)
	}
	c.pending.Inc()
	defer c.pending.Dec()
	resp, err := next(ctx, req)
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		c.failed.Inc()
	}
	return resp, err
}

func isWrite(req any) bool {
	switch r := req.(type) {
	case *pb.PutRequest, *pb.DeleteRangeRequest, *pb.CompactionRequest, *pb.LeaseGrantRequest, *pb.LeaseRevokeRequest:
		return true
	case *pb.TxnRequest:
		writes := func(op *pb.RequestOp) bool { return op.GetRequestRange() == nil }
		return slices.ContainsFunc(r.Success, writes) || slices.ContainsFunc(r.Failure, writes)
	}
	return false
}

// countingCodec counts the bytes of messages, which is cheaper than a stats handler.
type countingCodec struct {
	encoding.CodecV2
	series *clientSeries
}

func (c countingCodec) Marshal(v any) (mem.BufferSlice, error) {
	data, err := c.CodecV2.Marshal(v)
	c.series.sent.Add(float64(data.Len()))
	return data, err
}

func (c countingCodec) Unmarshal(data mem.BufferSlice, v any) error {
	c.series.received.Add(float64(data.Len()))
	return c.CodecV2.Unmarshal(data, v)
}
