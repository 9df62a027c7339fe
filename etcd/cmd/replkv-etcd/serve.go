package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"net/http/pprof"
	"strings"
	"sync"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/api/v3/version"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	grpchealth "google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/etcd"
	"github.com/replkv/replkv/internal/netlimit"
	"github.com/replkv/replkv/metrics"
)

const (
	stopTime = 5 * time.Second
	// callTime is how long calls in progress may continue before the store is shut down. Calls that
	// wait for a lock or an election would continue for much longer.
	callTime = time.Second
)

func (o *options) serve(ctx context.Context, cfg replkv.Config, members []member) error {
	log := cfg.Logger
	clientTLS, err := o.client.config(log, "--listen-client-urls", o.listenClient)
	if err != nil {
		return err
	}
	peerTLS, err := o.peerTLS(log, members)
	if err != nil {
		return err
	}
	peers, err := listen(o.listenPeer)
	if err != nil {
		return err
	}
	defer peers.Close()
	clients, err := listen(o.listenClient)
	if err != nil {
		return err
	}
	defer clients.Close()
	if o.advertiseClient == "" {
		o.advertiseClient = o.listenClient
	}

	peerOptions := replkv.ServerOptions()
	if peerTLS != nil {
		peerOptions = append(peerOptions, grpc.Creds(credentials.NewTLS(peerTLS)))
		cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			client := peerTLS.Clone()
			client.NextProtos = []string{"h2"}
			return (&tls.Dialer{Config: client}).DialContext(ctx, "tcp", addr)
		}
	}
	db, err := replkv.Open(cfg)
	if err != nil {
		return err
	}
	defer db.Close()

	d := &directory{db: db, dial: cfg.Dial, scheme: scheme(o.listenPeer), known: map[string]*pb.Member{}}
	for _, m := range members {
		d.known[m.ID] = &pb.Member{Name: m.name, PeerURLs: []string{m.url}}
	}
	d.known[cfg.ID].ClientURLs = strings.Split(o.advertiseClient, ",")
	o.etcd.Describe, o.etcd.ClientCertAuth = d.describe, o.client.auth
	o.etcd.NewMember = o.newMember
	peerServer := grpc.NewServer(peerOptions...)
	defer peerServer.Stop()
	if err := db.RegisterPeer(peerServer); err != nil {
		return err
	}
	pb.RegisterClusterServer(peerServer, d)

	// etcd's clients send a ping every 10 s, which the server must tolerate.
	clientOptions := append(replkv.ServerOptions(), grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second}))
	if o.client.auth {
		clientOptions = append(clientOptions, grpc.Creds(certificates{insecure.NewCredentials()}))
	}
	server := grpc.NewServer(append(clientOptions, grpc.ChainStreamInterceptor(endStreams(ctx)))...)
	defer server.Stop()
	if err := etcd.Register(db, server, o.etcd); err != nil {
		return err
	}
	health := grpchealth.NewServer()
	grpc_health_v1.RegisterHealthServer(server, health)
	db.ServeHealth(health, "")
	gw, closeGateway, err := gateway(server)
	if err != nil {
		return err
	}
	defer closeGateway()
	web := &http.Server{Handler: webHandler(db, gw, o.pprof), ReadHeaderTimeout: stopTime}
	defer web.Close()

	served := make(chan error, 3)
	go func() { served <- peerServer.Serve(replkv.LimitListener(peers, 0)) }()
	limited := netlimit.New(clients, 0)
	limited.MostUnread = max(limited.MostUnread, memory()/4) // etcd has no limit
	grpcSide, webSide := split(limited, clientTLS)
	go func() { served <- server.Serve(grpcSide) }()
	go func() { served <- web.Serve(webSide) }()
	go func() {
		for db.Err() == nil && ctx.Err() == nil {
			if db.Ready(ctx) == nil {
				log.Info("ready to serve client requests", "urls", o.listenClient)
				return
			}
		}
	}()
	select {
	case <-ctx.Done():
	case <-db.Done():
		return db.Err()
	case err := <-served:
		return err
	}
	stopping, cancel := context.WithTimeout(context.Background(), stopTime)
	defer cancel()
	callsEnded, cancelCalls := context.WithTimeout(stopping, callTime)
	go func() {
		var servers sync.WaitGroup
		servers.Go(func() { web.Shutdown(callsEnded) })
		servers.Go(server.GracefulStop) // tells clients to use other members
		servers.Wait()
		cancelCalls()
	}()
	<-callsEnded.Done()
	return db.Shutdown(stopping)
}

// endStreams ends all streams when stop is done. The server can then stop gracefully while the
// store still answers other calls, and watches continue on another member.
func endStreams(stop context.Context) grpc.StreamServerInterceptor {
	return func(service any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) error {
		ctx, cancel := context.WithCancelCause(stream.Context())
		defer context.AfterFunc(stop, func() { cancel(rpctypes.ErrGRPCStopped) })()
		return next(service, stoppedStream{stream, ctx})
	}
}

type stoppedStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s stoppedStream) Context() context.Context { return s.ctx }

// memory returns the memory of the machine or container in bytes, or 0 if it is unknown.
func memory() int64 {
	n, _ := memlimit.FromSystem()
	if limit, err := memlimit.FromCgroup(); err == nil {
		n = min(n, limit)
	}
	return int64(min(n, math.MaxInt64))
}

// listen listens on the port in a URL.
func listen(urls string) (net.Listener, error) {
	addr, err := listenAddr(urls)
	if err != nil {
		return nil, err
	}
	return net.Listen("tcp", addr)
}

// listenAddr returns the address in a list of URLs. It does not support more than one URL.
func listenAddr(urls string) (string, error) {
	if strings.Contains(urls, ",") {
		return "", fmt.Errorf("only one listen URL is supported, got %s", urls)
	}
	return hostPort(urls)
}

// directory knows the members' names and URLs. They are not part of the table of members, so
// directory asks each member for its own, using the peer port.
type directory struct {
	pb.UnimplementedClusterServer
	db     *replkv.DB
	scheme string // of the members' URLs
	dial   func(ctx context.Context, addr string) (net.Conn, error)

	mu    sync.Mutex
	known map[string]*pb.Member // the latest responses by member ID; the elements are never modified
}

const askTimeout = 500 * time.Millisecond

// MemberList serves other members. It returns only this member.
func (d *directory) MemberList(context.Context, *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return &pb.MemberListResponse{Members: []*pb.Member{d.known[d.db.Status().ID]}}, nil
}

func (d *directory) describe(ctx context.Context, m replkv.Member) (name string, peerURLs, clientURLs []string) {
	if m.ID != d.db.Status().ID {
		if fresh, err := d.ask(ctx, m.Addr); err == nil {
			d.mu.Lock()
			d.known[m.ID] = fresh
			d.mu.Unlock()
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if k := d.known[m.ID]; k != nil {
		return k.Name, k.PeerURLs, k.ClientURLs
	}
	return "", []string{d.scheme + "://" + m.Addr}, nil // like etcd, return no name for a member that has not started
}

func (d *directory) ask(ctx context.Context, addr string) (*pb.Member, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	opts := []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}
	if d.dial != nil {
		opts = append(opts, grpc.WithContextDialer(d.dial))
	}
	conn, err := grpc.NewClient("passthrough:///"+addr, opts...)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	resp, err := pb.NewClusterClient(conn).MemberList(ctx, &pb.MemberListRequest{})
	if err != nil {
		return nil, err
	}
	if len(resp.Members) != 1 {
		return nil, errors.New("unexpected response to MemberList")
	}
	return resp.Members[0], nil
}

// webHandler serves the HTTP paths that etcd offers in addition to gRPC.
func webHandler(db *replkv.DB, gateway http.Handler, profiles bool) http.Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(metrics.NewCollector(db, nil), collectors.NewGoCollector())
	mux := http.NewServeMux()
	mux.Handle("/v3/", gateway)
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	if profiles {
		mux.HandleFunc("/debug/pprof/", pprof.Index)
		mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
		mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
		mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
		mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
	}
	mux.HandleFunc("GET /version", func(w http.ResponseWriter, _ *http.Request) {
		minor := version.Version[:strings.LastIndexByte(version.Version, '.')] + ".0"
		json.NewEncoder(w).Encode(map[string]string{"etcdserver": version.Version, "etcdcluster": minor, "storage": minor})
	})
	handleHealth(mux, db)
	return mux
}
