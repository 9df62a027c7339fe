package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/internal/rpc/dial"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/tlsfiles"
)

const (
	defaultAddr = "127.0.0.1:50051"
	timeout     = 10 * time.Second // longer than an election takes
)

// connection contains the settings for connecting to a cluster.
type connection struct {
	endpoints, names []string
	cert, key, ca    string
	etcdUser         string
	secret           func() (sharedSecret, error)
	insecure         bool
	https            bool // an endpoint asks for TLS
	timeout          time.Duration
	expiry           time.Duration // certificates that expire within this time are reported as a problem
}

// connects adds the connection flags to a command. timeout is the default for --timeout.
func connects(cmd *cobra.Command, timeout time.Duration) *connection {
	c, flags := &connection{endpoints: []string{defaultAddr}, expiry: 7 * 24 * time.Hour}, cmd.Flags()
	flags.VarP(&listFlag{entries: &c.endpoints, clean: input.Endpoint, tls: &c.https}, "endpoints", "e", "`addresses` of members, host:port separated by commas")
	c.secret = secretFlag(flags)
	flags.StringVar(&c.ca, "ca", "", "`file` with the CA certificates for verifying members; enables TLS")
	flags.StringVar(&c.cert, "cert", "", "your certificate `file`")
	flags.StringVar(&c.key, "key", "", "key `file` of --cert")
	flags.Var(&listFlag{entries: &c.names}, "server-name", "`names` to accept in members' certificates instead of the endpoint's host")
	flags.StringVar(&c.etcdUser, "etcd-user", "", "for replkv-etcd: `name` of a user with the role root, whose password is in $"+passwordVariable)
	flags.BoolVar(&c.insecure, "insecure", false, "allow plain text to other hosts")
	waitVar(flags, &c.timeout, "timeout", timeout, "how long to wait for a response")
	return c
}

func (c *connection) certWarning(cmd *cobra.Command) {
	durationVar(cmd.Flags(), &c.expiry, "cert-warning", c.expiry, "report certificates that expire within this time")
}

// cluster is a client along with its connection settings.
type cluster struct {
	*client.Client
	*connection
	credential *secret.Rights // like rights, which reads the files again; that blocks on a named pipe
}

// withClient makes cmd connect to the cluster and call do. timeout is the default for
// --timeout.
func withClient(timeout time.Duration, cmd *cobra.Command, do func(context.Context, *cluster, []string) error) *cobra.Command {
	c := connects(cmd, timeout)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		t, err := c.tls()
		if err != nil {
			return err
		}
		cfg := client.Config{Endpoints: c.endpoints, TLS: t, Insecure: t == nil, RequestTimeout: c.timeout, DialOptions: c.login()}
		s, _ := c.secret()
		credential := s.caller.Rights
		if c.cert != "" {
			credential = pemRights(t)
		}
		if s.text != "" { // the client can then explain why a credential is refused
			cfg.TLS, cfg.Secret = nil, s.text
		}
		db, err := client.Dial(cfg)
		if err != nil {
			return err
		}
		defer db.Close()
		return c.diagnose(cmd.Context(), do(cmd.Context(), &cluster{db, c, credential}, args))
	}
	return cmd
}

// tls returns the TLS configuration, or nil for plain text. The configuration accepts a member's
// certificate if it contains one of the given names, a name from --server-name, or an endpoint's
// host.
func (c *connection) tls(names ...string) (*tls.Config, error) {
	switch s, err := c.secret(); {
	case err != nil:
		return nil, err
	case c.etcdUser != "" && os.Getenv(passwordVariable) == "":
		return nil, badUsage("--etcd-user takes only the name, and needs the password in the variable %s", passwordVariable)
	case s.text != "" && (c.ca != "" || c.cert != "" || c.key != "" || c.insecure):
		return nil, badUsage("%s cannot be combined with --ca, --cert, --key or --insecure", s.source)
	case s.text != "":
		return s.caller.TLS, nil
	}
	if c.ca == "" {
		if c.https {
			return nil, badUsage("the scheme of an endpoint asks for TLS: give %s, or --ca, --cert and --key", giveSecret)
		}
		if c.cert != "" || c.key != "" || len(c.names) > 0 {
			return nil, badUsage("--cert, --key and --server-name need --ca")
		}
		for _, addr := range c.endpoints {
			if !c.insecure && !loopback(addr) {
				return nil, badUsage("%s is another host: give %s, or --ca, --cert and --key, or --insecure to send plain text", addr, giveSecret)
			}
		}
		return nil, nil
	}
	out, roots, err := c.tlsFiles()
	if err != nil {
		return nil, err
	}
	names = slices.Concat(c.names, names)
	if pemRights(out) != nil { // a member shows the certificate that ca.crt verifies only if it is asked for this name
		out.ServerName = secret.ServerName
		names = append(names, secret.ServerName)
	}
	for _, addr := range c.endpoints {
		names = append(names, hostOf(addr))
	}
	// crypto/tls would check only the host, but a member's certificate may contain only its ID,
	// because that is all the other members need.
	out.InsecureSkipVerify = true
	out.VerifyConnection = func(s tls.ConnectionState) error { return verify(s, roots(), names) }
	return out, nil
}

// tlsFiles reads --ca, --cert and --key.
func (c *connection) tlsFiles() (*tls.Config, func() *x509.CertPool, error) {
	if !c.insecure && c.cert == "" && c.key == "" { // replkv-etcd may ask for no certificate
		pem, err := input.ReadFile(c.ca)
		roots := x509.NewCertPool()
		if err == nil && !roots.AppendCertsFromPEM([]byte(pem)) {
			err = badUsage("--ca: %s contains no certificate", line(c.ca))
		}
		return &tls.Config{}, func() *x509.CertPool { return roots }, err
	}
	if c.insecure || c.cert == "" || c.key == "" {
		return nil, nil, badUsage("--cert and --key belong together, and --ca cannot be combined with --insecure")
	}
	files, err := tlsfiles.Load(slog.New(slog.DiscardHandler), c.cert, c.key, c.ca)
	if err != nil {
		return nil, nil, err
	}
	return files.TLS(), files.CAs, nil
}

// passwordVariable has no flag, because every user of a machine can see the arguments of a process.
const passwordVariable = "REPLKV_ETCD_PASSWORD"

// login returns the options that send --etcd-user and the password with each call.
func (c *connection) login() []grpc.DialOption {
	if c.etcdUser == "" {
		return nil
	}
	return []grpc.DialOption{grpc.WithPerRPCCredentials(basicAuth(c.etcdUser + ":" + os.Getenv(passwordVariable)))}
}

type basicAuth string

func (b basicAuth) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": "Basic " + base64.StdEncoding.EncodeToString([]byte(b))}, nil
}

// RequireTransportSecurity leaves the decision to connection.tls.
func (basicAuth) RequireTransportSecurity() bool { return false }

// verify checks a server's certificate as crypto/tls would, but accepts any of several names.
func verify(s tls.ConnectionState, roots *x509.CertPool, names []string) error {
	if err := fromAuthority(s, roots, x509.ExtKeyUsageServerAuth); err != nil {
		return err
	}
	var err error
	for _, name := range names {
		if err = s.PeerCertificates[0].VerifyHostname(name); err == nil {
			return nil
		}
	}
	return fmt.Errorf("%w; if that is the right member, name it with --server-name", err)
}

// fromAuthority checks that the other side's certificate was issued by one of the
// authorities.
func fromAuthority(s tls.ConnectionState, roots *x509.CertPool, usage x509.ExtKeyUsage) error {
	chain := x509.NewCertPool()
	for _, cert := range s.PeerCertificates[1:] {
		chain.AddCert(cert)
	}
	_, err := s.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: chain, KeyUsages: []x509.ExtKeyUsage{usage}})
	return err
}

func hostOf(addr string) string {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}
	return host
}

// loopback reports whether only this machine can reach addr.
func loopback(addr string) bool { return input.Loopback(hostOf(addr)) }

// dial connects to a single member. The member's certificate may contain id instead of the host.
func (c *connection) dial(addr, id string) (*grpc.ClientConn, error) {
	t, err := c.tls(id, hostOf(addr))
	if err != nil {
		return nil, err
	}
	creds := insecure.NewCredentials()
	if t != nil {
		creds = dial.TLS(t)
	}
	return grpc.NewClient(dial.Target(addr), append(c.login(), grpc.WithTransportCredentials(creds))...)
}

// ask returns the status of a single member.
func (c *connection) ask(ctx context.Context, addr, id string) (*replkvv1.StatusResponse, error) {
	conn, err := c.dial(addr, id)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	res, err := replkvv1.NewClusterClient(conn).Status(ctx, &replkvv1.StatusRequest{})
	switch status.Code(err) {
	case codes.OK:
		return res, nil
	case codes.PermissionDenied, codes.Unauthenticated:
		return nil, badUsage("%s: %s", addr, status.Convert(err).Message())
	}
	if lacksService(err) {
		return nil, whatIsServed(ctx, addr, conn)
	}
	if r, why := c.rights(), dial.ReasonOf(err); r != nil && why.MayBeCredential() {
		if time.Now().After(r.Expires) { // this must not look like an outage
			return nil, badUsage("%v", r.Expired())
		}
		return nil, notAccepted{errors.New(r.WhyRefused(time.Now()))}
	}
	return nil, err
}

// notAccepted is the error for a credential that has not expired, but that a member refuses.
type notAccepted struct{ error }

// rights returns those of the credential, or nil if the command has none.
func (c *connection) rights() *secret.Rights {
	if c.cert == "" {
		s, _ := c.secret()
		return s.caller.Rights
	}
	cfg, _, err := c.tlsFiles()
	if err != nil { // connection.tls reports it
		return nil
	}
	return pemRights(cfg)
}

// pemRights returns the rights in a result of tlsFiles, or nil unless the files are from "secret issue --pem".
func pemRights(cfg *tls.Config) *secret.Rights {
	if cfg.GetClientCertificate == nil {
		return nil
	}
	own, err := cfg.GetClientCertificate(&tls.CertificateRequestInfo{})
	if err != nil || !secret.FromPEMCredential(own.Leaf) {
		return nil
	}
	return secret.RightsOf(own.Leaf)
}

// reason returns why a call has failed, in a text that fits in a table.
func reason(err error) dial.Reason {
	if errors.As(err, new(notAccepted)) {
		return dial.Reason{Kind: dial.RefusedCertificate, Text: err.Error()}
	}
	why := dial.ReasonOf(err)
	switch why.Kind {
	case dial.Closed:
		why.Text = "the server closed the connection: if it expects TLS, give --ca, --cert and --key, or " + giveSecret
	case dial.NoTLS:
		why.Text += ": leave out --ca, --cert and --key, or the secret"
	}
	return why
}
