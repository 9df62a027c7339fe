package replkv

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/replkv/replkv/internal/serve/netlimit"
	"github.com/replkv/replkv/internal/upkeep/certificate"
	"github.com/replkv/replkv/transport"
)

const (
	// peerWindow is the flow-control window for each stream between members. The window for a
	// connection is twice as large. Messages are at most 4 MiB long.
	peerWindow = 4 << 20
	// handshakeTimeout bounds TLS and HTTP/2 handshakes. gRPC's default is 2 min.
	handshakeTimeout = 10 * time.Second
	// maxStreams limits the concurrent calls on a connection. A gRPC client that reaches this limit
	// waits without reporting an error, so the limit must be higher than the number of watches that
	// a member allows.
	maxStreams = 20_000
	// maxHeaderBytes limits the metadata of a call. HPACK lets a client repeat a header with a single
	// byte, so with gRPC's default of 16 MiB, a few kilobytes could expand to 12 MiB in memory.
	maxHeaderBytes = 16 << 10
	// streamWorkers is how many goroutines gRPC keeps for handling calls. If it created a goroutine for
	// each call, each of them would have to grow its stack first.
	streamWorkers = 16
)

// ServerOptions returns options for the application's gRPC server. You can combine them with your
// own.
//
//   - Connections are closed if they do not complete their handshake within 10 s, or if the other
//     end no longer responds.
//   - A connection can have at most 20,000 concurrent calls, and a call at most 16 KiB of metadata.
//   - Incomplete requests and unread responses are counted, so that [LimitListener] can limit them.
//   - Fixed flow-control windows make large appends between members cheaper.
//
// Use them together with [LimitListener].
func ServerOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.MaxConcurrentStreams(maxStreams), grpc.ChainUnaryInterceptor(netlimit.Unary), grpc.ChainStreamInterceptor(netlimit.Stream),
		grpc.InitialWindowSize(peerWindow), grpc.InitialConnWindowSize(2 * peerWindow),
		grpc.ConnectionTimeout(handshakeTimeout), grpc.MaxHeaderListSize(maxHeaderBytes),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 30 * time.Second, Timeout: 20 * time.Second}),
		grpc.NumStreamWorkers(streamWorkers),
	}
}

// LimitListener limits the number of connections that l accepts, so that clients cannot use up the
// file descriptors that the store needs. Above the limit, each new connection replaces the one that
// has been silent the longest. If more than an eighth have not completed their handshake, it replaces
// one of those.
//
// Together with [ServerOptions], it also limits how much memory clients can occupy. If incomplete
// requests exceed 64 MiB, it closes the connection with the most. If unread responses exceed 64
// MiB, it closes the connection with the most among those that have stopped reading. Above 128 MiB,
// it closes the connection with the most, even if that one is still reading. A single response above
// 128 MiB is refused. Calls that the application passes to [grpc.Server.ServeHTTP] are not counted.
//
// A limit of 0 means a quarter of the files that the process may open. The store itself applies
// this limit to Config.Listen and Config.Listener.
func LimitListener(l net.Listener, limit int) net.Listener { return netlimit.New(l, limit) }

func (db *DB) listen() (err error) {
	db.listener = db.cfg.Listener
	if db.cfg.Listen != "" {
		db.listener, err = net.Listen("tcp", db.cfg.Listen)
		if errors.Is(err, syscall.EADDRNOTAVAIL) {
			err = fmt.Errorf("%w: this machine does not have that address; check that it is member %s, or set the address to listen on", err, db.cfg.ID)
		}
	}
	if db.listener != nil && err == nil {
		db.listener = LimitListener(db.listener, 0)
	}
	return err
}

// listenerTLS returns the TLS configuration for the DB's own listener, based on PeerTLS.
func (c *Config) listenerTLS() *tls.Config {
	cfg := c.PeerTLS.Clone()
	if cfg.ClientAuth == tls.NoClientCert {
		cfg.ClientAuth = tls.RequestClientCert // the handlers verify the certificate
	}
	if c.PeerCAs != nil && cfg.GetConfigForClient == nil {
		static := cfg.Clone()
		cfg.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
			now := static.Clone()
			now.ClientCAs = c.PeerCAs()
			return now, nil
		}
	}
	return cfg
}

// RegisterPeer mounts the service for the other members on the application's gRPC server. Call it
// before Serve, and leave Config.Listen and Config.Listener unset. It returns ErrAlreadyRegistered
// if the server already has this service.
func (db *DB) RegisterPeer(s grpc.ServiceRegistrar) error {
	switch {
	case db.cfg.Addr == "":
		return fmt.Errorf("replkv: RegisterPeer: %w: this store has no Addr, so other members could not reach it", ErrInvalidConfig)
	case db.listener != nil:
		return fmt.Errorf("replkv: RegisterPeer: %w: the store itself serves its peers on %s", ErrAlreadyRegistered, db.listener.Addr())
	}
	if err := db.trans.Register(s); err != nil {
		return fmt.Errorf("replkv: RegisterPeer: %w", err)
	}
	return nil
}

// IsPeerMethod reports whether a full gRPC method name belongs to the peer service, provided that
// the service authenticates its callers by their certificates (PeerTLS). The application's
// interceptors should let such calls pass.
//
// With InsecurePeers it returns false for every method, because the peer service then accepts any
// caller, who could read all data and remove members. In that case, the interceptors must
// authenticate members like any other caller. Use PeerDialOptions to give the members the
// credentials that the interceptors expect.
func (db *DB) IsPeerMethod(fullMethod string) bool {
	return !db.cfg.InsecurePeers && transport.IsPeerMethod(fullMethod)
}

// IsPeerMethod is like [DB.IsPeerMethod]. It cannot know which store a call is for, so it returns
// false for every method while any store in the process serves its peers with InsecurePeers.
//
// Deprecated: Use [DB.IsPeerMethod].
func IsPeerMethod(fullMethod string) bool {
	return insecureStores.Load() == 0 && transport.IsPeerMethod(fullMethod)
}

// insecureStores counts the open stores that accept any caller as a member.
var insecureStores atomic.Int64

func (db *DB) countInsecure(delta int64) {
	if db.cfg.InsecurePeers && db.cfg.Addr != "" {
		insecureStores.Add(delta)
	}
}

// newCertificateWatch returns the watch over the certificate that this member presents to its peers.
func (db *DB) newCertificateWatch() *certificate.Watch {
	c := &db.cfg
	return certificate.NewWatch(certificate.Config{ID: c.ID, TLS: c.PeerTLS, CAs: c.PeerCAs, Insecure: c.InsecurePeers,
		Load: c.loadCertificate, IDs: c.memberIDs, OwnIDs: c.PeerID != nil, Logger: db.log, Failing: db.failing})
}

// certificate returns the certificate that this member currently presents to its peers, or nil if
// it has none.
func (c *Config) certificate() *tls.Certificate {
	cert, _ := c.loadCertificate() // certificate.Watch reports the error
	return cert
}

func (c *Config) loadCertificate() (*tls.Certificate, error) {
	switch t := c.PeerTLS; {
	case t == nil:
	case t.GetClientCertificate != nil:
		cert, err := t.GetClientCertificate(&tls.CertificateRequestInfo{Version: tls.VersionTLS13, SignatureSchemes: []tls.SignatureScheme{
			tls.ECDSAWithP256AndSHA256, tls.ECDSAWithP384AndSHA384, tls.ECDSAWithP521AndSHA512, tls.Ed25519, tls.PSSWithSHA256}})
		if err != nil {
			return nil, err
		}
		return cert, nil
	case len(t.Certificates) > 0:
		return &t.Certificates[0], nil
	}
	return nil, nil
}

// checkPeerTLS returns an error if the settings ask for a protection that the member would not have.
func (c *Config) checkPeerTLS() error {
	switch t := c.PeerTLS; {
	case t == nil && !c.InsecurePeers:
		return fmt.Errorf("%w: the member has an address, but Secret is empty and there is no PeerTLS: set one of them, or set InsecurePeers to let anyone who can reach %s act as a member",
			ErrInvalidConfig, c.Addr)
	case c.InsecurePeers && (t != nil && t.ClientCAs != nil || c.PeerCAs != nil || c.PeerID != nil): // PeerTLS alone only encrypts
		return fmt.Errorf("%w: InsecurePeers accepts any caller as a member, so it cannot be combined with PeerCAs, PeerID, or ClientCAs in PeerTLS", ErrInvalidConfig)
	case t == nil:
		return nil
	case len(t.Certificates) == 0 && (t.GetCertificate == nil || t.GetClientCertificate == nil):
		return fmt.Errorf("%w: PeerTLS has no certificate: members need one both as servers and as clients", ErrInvalidConfig)
	case t.RootCAs == nil && t.ClientCAs == nil && c.PeerCAs == nil && unknownToSystem(c.certificate()):
		return fmt.Errorf("%w: PeerTLS has no authorities, and the system does not know the issuer of its certificate: set PeerCAs, or RootCAs in PeerTLS", ErrInvalidConfig)
	}
	return nil
}

// unknownToSystem reports whether there is a certificate that none of the system's authorities has
// issued.
func unknownToSystem(cert *tls.Certificate) bool {
	leaf := transport.Leaf(cert)
	if leaf == nil {
		return false
	}
	_, err := leaf.Verify(x509.VerifyOptions{Intermediates: certificate.Intermediates(cert), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
	return errors.As(err, new(x509.UnknownAuthorityError)) || errors.As(err, new(x509.SystemRootsError))
}
