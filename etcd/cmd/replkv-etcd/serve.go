package main

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"maps"
	"math"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	grpchealth "google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/etcd"
	"github.com/replkv/replkv/etcd/internal/endpoint"
	"github.com/replkv/replkv/etcd/internal/roster"
	"github.com/replkv/replkv/internal/bridge"
	"github.com/replkv/replkv/internal/cli"
	"github.com/replkv/replkv/internal/member/sizing"
	"github.com/replkv/replkv/internal/rpc/dial"
	"github.com/replkv/replkv/internal/serve/netlimit"
)

const (
	stopTime = 5 * time.Second
	// callTime is how long calls in progress may continue before the store is shut down. Calls that
	// wait for a lock or an election would continue for much longer.
	callTime = time.Second
	// peerTimeout is how long another member may take for its handshake. Members allow a slow link this
	// long.
	peerTimeout = time.Minute
	// maxScrapers limits the connections to --listen-metrics-urls.
	maxScrapers = 128
	// usersKey is where package etcd keeps the hashes of passwords, and the secret that signs tokens.
	usersKey = "\x00"
)

// node is a running member.
type node struct {
	*options
	log                     *slog.Logger
	clientTLS, peerTLS      *tls.Config // nil if no URL needs it
	peers, clients, scrapes *listeners
	db                      *replkv.DB
	monitor                 *monitor
	roster                  *roster.Roster
	health                  *grpchealth.Server
	voting                  chan struct{} // closed unless the member waits for its first vote
	served                  chan error    // receives the result of each server

	peerServer, server *grpc.Server
	clientWeb          *http.Server
	closers            []func() // run in reverse order
}

// serve runs a member until ctx is done. notifySocket is the value of NOTIFY_SOCKET.
func (o *options) serve(ctx context.Context, log *slog.Logger, notifySocket string) error {
	n := &node{options: o, log: log, peers: newListeners(), clients: newListeners(), scrapes: newListeners(), served: make(chan error, 5),
		voting: make(chan struct{}), health: grpchealth.NewServer()}
	defer n.close()
	life, end := context.WithCancel(context.Background()) // the store still dials while it shuts down
	n.onClose(end)
	cfg, err := n.configure(ctx, life)
	if err != nil {
		if errors.Is(err, ctx.Err()) { // stopped while it waited for a cluster to join
			return nil
		}
		return err
	}
	if err := n.bind(); err != nil {
		return err
	}
	if n.db, err = cli.Open(ctx, cfg); n.db == nil {
		return err
	}
	n.onClose(func() { n.db.Close() })
	bridge.Of(n.db).RequireAdd() // the cluster's token has a public default, and a member receives all data
	stopPage, err := o.page.Serve(n.db, func(what, url string) { log.Info("serving the "+what, "url", url) })
	if err != nil {
		return err
	}
	n.onClose(stopPage)
	n.roster.Attach(n.db, roster.Self{ID: cfg.ID, Name: o.name, Token: cfg.ClusterToken, ClientURLs: o.clientURLs})
	running, stop := context.WithCancel(ctx)
	var tasks sync.WaitGroup
	defer tasks.Wait()
	defer stop()
	n.watchCertificates(running, &tasks)
	n.watchVote(running, &tasks)
	if err := n.servePeers(); err != nil {
		return err
	}
	if err := n.serveClients(ctx); err != nil {
		return err
	}
	tasks.Go(func() { n.roster.Run(running) })
	tasks.Go(func() { n.announce(running, notifySocket) })
	select {
	case <-ctx.Done():
		return n.shutdown()
	case <-n.db.Done():
		return n.db.Err()
	case err := <-n.served:
		return err
	}
}

func (n *node) onClose(f func()) { n.closers = append(n.closers, f) }

func (n *node) close() {
	for _, f := range slices.Backward(n.closers) {
		f()
	}
}

// configure checks the settings and finds out who this member is. It creates neither files nor ports.
func (n *node) configure(ctx, life context.Context) (cfg replkv.Config, err error) {
	if len(n.listenPeer.List) == 0 {
		return cfg, errors.New("--listen-peer-urls is empty")
	}
	if n.clientTLS, err = n.clientConfig(n.log); err != nil {
		return cfg, err
	}
	if err := n.page.Check(); err != nil {
		return cfg, err
	}
	archiving, err := n.archive.Config(remote)
	if err != nil {
		return cfg, err
	}
	var dialTLS *tls.Config
	if n.peerTLS, dialTLS, err = n.peerConfigs(n.log); err != nil {
		return cfg, err
	}
	n.roster, err = roster.Load(roster.Config{
		Dir:         n.dir,
		Log:         n.log,
		Listen:      n.listenPeer.List[0],
		Dial:        n.dialer(life, dialTLS),
		Check:       func(u endpoint.URL) error { return n.checkPeerSchemes(u) },
		MaxLearners: n.maxLearners,
		Name:        n.name,
	})
	if err != nil {
		return cfg, err
	}
	if cfg, err = n.identify(ctx, n.roster, n.log); err != nil {
		return cfg, err
	}
	if archiving.RestoreEmpty && len(cfg.InitialCluster) > 1 {
		return cfg, errors.New("--archive-restore is for a cluster with one member: for several, run replkv-etcd restore on each")
	}
	cfg.Archive, cfg.ScrubInterval = archiving, n.scrubInterval
	bootstrapLikeEtcd(&cfg)
	n.page.Options.Hide = func(key string) bool { return key == usersKey }
	n.page.Record(&cfg)
	n.monitor = newMonitor(strings.EqualFold(n.web.metrics, "extensive"))
	cfg.Dial, cfg.PeerDialOptions = n.roster.Dial, []grpc.DialOption{n.monitor.peerDialOption()}
	return cfg, nil
}

func (n *node) bind() error {
	for _, l := range []*listeners{n.peers, n.clients, n.scrapes} {
		n.onClose(func() { l.Close() })
	}
	client := servesGRPC | servesHTTP
	if len(n.listenHTTP.List) > 0 {
		client = servesGRPC
	}
	return errors.Join(n.peers.bind("--listen-peer-urls", n.listenPeer.List, servesGRPC|servesHTTP),
		n.clients.bind("--listen-client-urls", n.listenClient.List, client),
		n.clients.bind("--listen-client-http-urls", n.listenHTTP.List, servesHTTP),
		n.scrapes.bind("--listen-metrics-urls", n.listenMetrics.List, servesHTTP))
}

func (n *node) servePeers() error {
	n.peerServer = grpc.NewServer(append(replkv.ServerOptions(), n.monitor.peerServerOption(), grpc.Creds(certificates{insecure.NewCredentials()}))...)
	n.onClose(n.peerServer.Stop)
	if err := n.db.RegisterPeer(n.peerServer); err != nil {
		return err
	}
	n.roster.Register(n.peerServer)
	grpcSide, webSide := split(replkv.LimitListener(n.peers.start(), 0), n.peerTLS, peerTimeout, n.failedHandshake)
	go func() { n.served <- n.peerServer.Serve(grpcSide) }()
	n.serveWeb(webSide, peerHandler(n.db, n.roster))
	return nil
}

func (n *node) serveClients(ctx context.Context) error {
	n.server = grpc.NewServer(n.serverOptions(ctx)...)
	n.onClose(n.server.Stop)
	n.etcd.ClientCertAuth, n.etcd.Operators = n.client.auth, true
	if err := etcd.Register(n.db, n.server, n.etcd); err != nil {
		return err
	}
	grpc_health_v1.RegisterHealthServer(n.server, n.health)
	monitoring := monitoringHandler(n.db, n.checkVote, n.monitor.handler(n.db, n.server))
	gw, closeGateway, err := gateway(n.server)
	if err != nil {
		return err
	}
	n.onClose(func() { closeGateway() })

	limited := netlimit.New(n.clients.start(), 0)
	limited.MaxUnread, limited.Burst = max(limited.MaxUnread, memory()/4), max(limited.Burst, memory()/8) // etcd has no limits
	grpcSide, webSide := split(limited, n.clientTLS, stopTime, n.failedHandshake)
	go func() { n.served <- n.server.Serve(grpcSide) }()
	n.clientWeb = n.serveWeb(webSide, n.web.handler(monitoring, gw))
	_, scrapeSide := split(replkv.LimitListener(n.scrapes.start(), maxScrapers), n.clientTLS, stopTime, n.failedHandshake)
	n.serveWeb(scrapeSide, monitoring)
	return nil
}

func (n *node) serverOptions(ctx context.Context) []grpc.ServerOption {
	pings := keepalive.ServerParameters{Time: n.grpc.pingInterval, Timeout: n.grpc.pingTimeout}
	if pings.Time <= 0 || pings.Timeout <= 0 {
		pings.Time = math.MaxInt64
	}
	out := append(n.monitor.clientServerOptions(), replkv.ServerOptions()...) // the monitor is first, so that it sees the final status of calls
	out = append(out, grpc.KeepaliveParams(pings), grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: n.grpc.minPing}),
		grpc.ChainStreamInterceptor(endStreams(ctx), n.delayStream), grpc.ChainUnaryInterceptor(n.intercept))
	if n.grpc.maxStreams > 0 {
		out = append(out, grpc.MaxConcurrentStreams(uint32(min(n.grpc.maxStreams, math.MaxUint32))))
	}
	if n.client.auth {
		out = append(out, grpc.Creds(certificates{insecure.NewCredentials()}))
	}
	return out
}

// intercept adds what only this command knows to some calls.
func (n *node) intercept(ctx context.Context, request any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	switch {
	case strings.HasPrefix(info.FullMethod, "/etcdserverpb.Cluster/"):
		ctx = roster.With(ctx, n.roster)
	case strings.HasPrefix(info.FullMethod, "/replkv."):
		return n.describeForOperators(ctx, request, info, next)
	default:
		if err := n.awaitVote(ctx, info.FullMethod); err != nil {
			return nil, err
		}
	}
	return next(ctx, request)
}

func (n *node) failedHandshake(from net.Addr, err error) {
	bridge.Of(n.db).Handshake(from, err)
}

func (n *node) serveWeb(l *side, h http.Handler) *http.Server {
	web := &http.Server{Handler: h, ReadHeaderTimeout: stopTime, IdleTimeout: cli.IdleTimeout, ConnContext: markTLS, ConnState: netlimit.HTTPState}
	n.onClose(func() { web.Close() })
	go func() { n.served <- web.Serve(l) }()
	return web
}

// watchCertificates makes the log, the status and the metrics warn before a certificate expires.
func (n *node) watchCertificates(ctx context.Context, tasks *sync.WaitGroup) {
	files := maps.Collect(maps.All(n.client.loaded))
	maps.Copy(files, n.peer.loaded)
	for name, f := range files {
		tasks.Go(func() { bridge.Of(n.db).WatchCertificate(ctx, name, f.TLS(), f.CAs) })
	}
}

// announce reports when the member can serve clients.
func (n *node) announce(ctx context.Context, notifySocket string) {
	select {
	case <-n.voting:
	case <-ctx.Done():
	}
	for n.db.Err() == nil && ctx.Err() == nil {
		if n.db.Ready(ctx) != nil {
			continue
		}
		n.roster.Share(ctx)
		n.log.Info("ready to serve client requests", "urls", n.listenClient.List.String())
		if err := dial.NotifySystemd(notifySocket, "READY=1"); err != nil {
			n.log.Warn("cannot notify systemd", "socket", notifySocket, "error", err)
		}
		return
	}
}

func (n *node) shutdown() error {
	stopping, cancel := context.WithTimeout(context.Background(), stopTime)
	defer cancel()
	callsEnded, cancelCalls := context.WithTimeout(stopping, callTime)
	go func() {
		var servers sync.WaitGroup
		servers.Go(func() { n.clientWeb.Shutdown(callsEnded) })
		servers.Go(n.server.GracefulStop) // tells clients to use other members
		servers.Wait()
		cancelCalls()
	}()
	<-callsEnded.Done()
	return n.db.Shutdown(stopping)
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
func memory() int64 { return sizing.Here().Memory }
