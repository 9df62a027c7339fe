// Command replkv-etcd runs a member of a replkv cluster that serves etcd's v3 API. It accepts
// etcd's most common flags.
//
//	replkv-etcd [flags]
//	replkv-etcd import [flags] FILE
//
// With import, it creates the data directory of the first member from an etcd snapshot.
package main

import (
	"context"
	"crypto/sha1"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net/url"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/etcd"
	"github.com/replkv/replkv/internal/input"
	"github.com/replkv/replkv/internal/membership"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := run(ctx, os.Args[1:], os.Getenv, os.Stdout, os.Stderr)
	if errors.Is(err, flag.ErrHelp) {
		return
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "replkv-etcd:", err)
		os.Exit(1)
	}
}

// options contains the flags, which have etcd's names and defaults.
type options struct {
	name, dir                                                string
	listenClient, advertiseClient, listenPeer, advertisePeer string
	cluster, state, token                                    string
	client, peer                                             tlsFlags
	heartbeat, election                                      millisecondsFlag
	autoUpgrade                                              bool
	quota                                                    int64
	compactionMode, compactionRetention                      string
	etcd                                                     etcd.Options
	logLevel                                                 string
	pprof, version                                           bool
	tokenExpiry                                              bool // a flag is set with which etcd's tokens would expire
}

// ignored contains flags that scripts for etcd often set, but that are meaningless here.
var ignored = []string{"snapshot-count", "max-snapshots", "max-wals", "logger", "log-outputs", "log-format", "strict-reconfig-check",
	"pre-vote", "backend-batch-interval", "backend-batch-limit", "auth-token", "auth-token-ttl"}

// refused contains flags that are not supported, and that must not be ignored if they are set with
// an environment variable: they restrict who may connect, or choose the cluster. Other variables
// are ignored, because containers have variables that only look like etcd's, such as ETCD_PORT.
var refused = []string{"auto-tls", "cipher-suites", "client-cert-allowed-hostname", "client-crl-file", "config-file", "discovery-endpoints",
	"discovery-srv", "discovery-token", "host-whitelist", "peer-auto-tls", "peer-cert-allowed-cn",
	"peer-cert-allowed-hostname", "peer-crl-file", "tls-min-version"}

func envName(flag string) string {
	return "ETCD_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

func (o *options) flags(stderr io.Writer) *flag.FlagSet {
	f := flag.NewFlagSet("replkv-etcd", flag.ContinueOnError)
	f.SetOutput(stderr)
	o.client.prefix, o.peer.prefix = "--", "--peer-"
	f.StringVar(&o.name, "name", "default", "name of this member")
	f.StringVar(&o.dir, "data-dir", "", "directory of this member (default NAME.etcd)")
	f.StringVar(&o.listenClient, "listen-client-urls", "http://localhost:2379", "URLs to serve clients on")
	f.StringVar(&o.advertiseClient, "advertise-client-urls", "", "URLs at which clients reach this member (default: the value of --listen-client-urls)")
	f.StringVar(&o.listenPeer, "listen-peer-urls", "http://localhost:2380", "URL to serve the other members on")
	f.StringVar(&o.advertisePeer, "initial-advertise-peer-urls", "http://localhost:2380", "URL at which other members reach this member")
	f.StringVar(&o.cluster, "initial-cluster", "", "members of the cluster, as NAME=URL,NAME=URL (default this one)")
	f.StringVar(&o.state, "initial-cluster-state", "new", "new, or existing to join a running cluster")
	f.StringVar(&o.token, "initial-cluster-token", "etcd-cluster", "distinguishes clusters with the same members")
	f.StringVar(&o.client.cert, "cert-file", "", "certificate for clients")
	f.StringVar(&o.client.key, "key-file", "", "its key")
	f.StringVar(&o.client.ca, "trusted-ca-file", "", "CA certificates for verifying clients")
	f.BoolVar(&o.client.auth, "client-cert-auth", false, "require client certificates")
	f.StringVar(&o.peer.cert, "peer-cert-file", "", "certificate for the other members")
	f.StringVar(&o.peer.key, "peer-key-file", "", "its key")
	f.StringVar(&o.peer.ca, "peer-trusted-ca-file", "", "CA certificates for verifying other members")
	f.BoolVar(&o.peer.auth, "peer-client-cert-auth", false, "require certificates from the other members")
	o.heartbeat, o.election = 100, 1000
	f.Var(&o.heartbeat, "heartbeat-interval", "in `milliseconds`, or with a unit")
	f.Var(&o.election, "election-timeout", "in `milliseconds`, or with a unit")
	f.BoolVar(&o.autoUpgrade, "auto-upgrade", false, "raise replkv's format once all members know a newer one; there is then no way back")
	f.BoolVar(&o.etcd.LongLeases, "long-leases", false, "grant leases of more than 30 days instead of shortening them")
	f.Var((*input.SizeFlag)(&o.quota), "quota-backend-bytes", "`size` above which writes are refused, in bytes or such as 8GiB; 0 means 2 GiB, and a negative value no limit")
	f.StringVar(&o.compactionMode, "auto-compaction-mode", "periodic", "periodic or revision")
	f.StringVar(&o.compactionRetention, "auto-compaction-retention", "0", "history to keep: hours, a duration, or a number of revisions; 0 means all")
	f.IntVar(&o.etcd.MaxTxnOps, "max-txn-ops", 128, "maximum number of operations in a transaction")
	o.etcd.MaxRequestBytes = 3 << 19
	f.Func("max-request-bytes", "maximum `size` of a request; at most 3 MiB (default 1.5 MiB)", func(text string) error {
		n, err := input.Size(text)
		o.etcd.MaxRequestBytes = int(max(min(n, math.MaxInt32), math.MinInt32))
		return err
	})
	f.IntVar(&o.etcd.BcryptCost, "bcrypt-cost", 10, "cost of password hashes")
	o.etcd.ProgressInterval = 10 * time.Minute
	f.Var((*input.DurationFlag)(&o.etcd.ProgressInterval), "watch-progress-notify-interval", "`duration` after which idle watches report progress")
	f.StringVar(&o.logLevel, "log-level", "info", "debug, info, warn or error")
	f.BoolVar(&o.pprof, "enable-pprof", false, "serve Go profiles at /debug/pprof/ on the client port")
	f.BoolVar(&o.version, "version", false, "print the versions of etcd's API and of replkv")
	for _, name := range ignored {
		f.Func(name, "accepted, but has no effect", func(value string) error {
			o.tokenExpiry = o.tokenExpiry || name == "auth-token-ttl" || name == "auth-token" && value != "simple"
			return nil
		})
	}
	return f
}

func run(ctx context.Context, args []string, env func(string) string, stdout, stderr io.Writer) error {
	var o options
	f := o.flags(stderr)
	for _, name := range refused {
		if v := input.Bare(env(envName(name))); v != "" && v != "false" {
			return fmt.Errorf("environment variable %s: replkv-etcd does not support --%s", envName(name), name)
		}
	}
	// As in etcd, each flag can also be set with an environment variable, unless that is empty. The
	// flag itself takes precedence.
	var err error
	f.VisitAll(func(one *flag.Flag) {
		if v := env(envName(one.Name)); v != "" && err == nil {
			if err = setFromEnvironment(one, v); err != nil {
				err = fmt.Errorf("environment variable for --%s: %w", one.Name, err)
			}
		}
	})
	if err != nil {
		return err
	}
	importing := len(args) > 0 && args[0] == "import"
	if importing {
		args = args[1:]
	}
	if err := f.Parse(args); err != nil {
		return err
	}
	switch {
	case importing && f.NArg() != 1:
		return errors.New("import needs one argument: a file written by etcdctl snapshot save")
	case !importing && f.NArg() > 0:
		return fmt.Errorf("unexpected argument %q", f.Arg(0))
	}
	if o.version {
		printVersion(stdout)
		return nil
	}
	if err := o.clean(); err != nil {
		return err
	}
	var level slog.Level
	if err := level.UnmarshalText([]byte(o.logLevel)); err != nil {
		return fmt.Errorf("--log-level: %w", err)
	}
	log := slog.New(slog.NewTextHandler(stderr, &slog.HandlerOptions{Level: level}))
	if o.tokenExpiry {
		log.Warn("--auth-token and --auth-token-ttl have no effect: a token is valid until its user is deleted or gets a new password")
	}
	members, err := o.members()
	if err != nil {
		return err
	}
	cfg, err := o.config(members, log)
	if err != nil {
		return err
	}
	if !importing {
		return o.serve(ctx, cfg, members)
	}
	if len(members) > 1 {
		return errors.New("import creates a cluster with one member: omit --initial-cluster, and start the other members later with --initial-cluster-state=existing")
	}
	_, err = etcd.Import(ctx, cfg, f.Arg(0))
	return err
}

// member is an entry in --initial-cluster.
type member struct {
	name, url string
	replkv.Member
}

// memberID returns the ID that etcd would assign to a founding member.
func memberID(url, token string) string {
	sum := sha1.Sum([]byte(url + token))
	return fmt.Sprintf("%016x", binary.BigEndian.Uint64(sum[:]))
}

// members parses --initial-cluster. The first member in the result is this one.
func (o *options) members() ([]member, error) {
	cluster := o.cluster
	if cluster == "" {
		cluster = o.name + "=" + o.advertisePeer
	}
	var out []member
	for entry := range strings.SplitSeq(cluster, ",") {
		name, peer, ok := strings.Cut(entry, "=")
		addr, err := hostPort(peer)
		if !ok || err != nil {
			return nil, fmt.Errorf("--initial-cluster: %q does not have the form NAME=URL, such as a=http://10.0.0.1:2380", entry)
		}
		m := member{name, peer, replkv.Member{ID: memberID(peer, o.token), Addr: addr}}
		if name == o.name {
			if !sameURL(peer, o.advertisePeer) {
				return nil, fmt.Errorf("--initial-cluster has %s for this member, but --initial-advertise-peer-urls is %s", peer, o.advertisePeer)
			}
			out = slices.Insert(out, 0, m)
		} else {
			out = append(out, m)
		}
	}
	if out[0].name != o.name {
		return nil, fmt.Errorf("--initial-cluster does not include this member, %q", o.name)
	}
	return out, nil
}

// newMember returns the member for a URL in MemberAdd. etcdctl prints the URL in lines that operators
// paste into a shell, so it must consist of nothing but a scheme and an address.
func (o *options) newMember(peer string) (replkv.Member, error) {
	addr, err := hostPort(peer)
	if err == nil && peer != scheme(peer)+"://"+addr {
		err = fmt.Errorf("%q contains more than a scheme, a host and a port", peer)
	}
	return replkv.Member{ID: memberID(peer, o.token), Addr: addr}, errors.Join(err, membership.CheckNewAddr(addr, false), o.checkPeerScheme(peer))
}

func hostPort(raw string) (string, error) {
	u, err := url.Parse(raw)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Port() == "" {
		return "", fmt.Errorf("%q is not a URL with a port, such as http://10.0.0.1:2380", raw)
	}
	return u.Host, nil
}

// config returns the store's configuration.
func (o *options) config(members []member, log *slog.Logger) (replkv.Config, error) {
	self := members[0]
	cfg := replkv.Config{
		Dir: o.dir, ID: self.ID, Addr: self.Addr, ClusterToken: o.token, Logger: log,
		ElectionTimeout: time.Duration(o.election) * time.Millisecond, HeartbeatInterval: time.Duration(o.heartbeat) * time.Millisecond,
		MaxKeyBytes: 64 << 10, MaxValueBytes: o.etcd.MaxRequestBytes, MaxTxnOps: 100_000,
		QuotaBytes: o.quota, AutoUpgrade: o.autoUpgrade, HistoryAge: -1,
		RequestTimeout: 7 * time.Second, // as in etcd
		InsecurePeers:  true,            // serve checks certificates as etcd does: any certificate from the right CA identifies a member
	}
	switch {
	case o.quota == 0:
		cfg.QuotaBytes = 2 << 30
	case o.quota < 0:
		cfg.QuotaBytes = 0
	default:
		cfg.QuotaBytes = max(o.quota, 1<<20) // the minimum
	}
	for _, m := range members {
		cfg.InitialCluster = append(cfg.InitialCluster, m.Member)
	}
	switch o.state {
	case "new":
	case "existing":
		for _, m := range members[1:] {
			cfg.Join = append(cfg.Join, m.Addr)
		}
		cfg.InitialCluster = nil
	default:
		return cfg, fmt.Errorf("--initial-cluster-state is %q: use new or existing", o.state)
	}
	return cfg, o.retention(&cfg)
}

// retention sets how much history the store keeps.
func (o *options) retention(cfg *replkv.Config) error {
	n, notNumber := strconv.ParseInt(strings.TrimSpace(o.compactionRetention), 10, 64)
	switch {
	case notNumber == nil && n == 0:
		return nil
	case o.compactionMode == "revision" && notNumber == nil:
		cfg.HistoryRevisions = n
		return nil
	case o.compactionMode == "periodic" && notNumber == nil:
		cfg.HistoryAge = time.Duration(n) * time.Hour
		return nil
	case o.compactionMode == "periodic":
		var err error
		if cfg.HistoryAge, err = input.Duration(o.compactionRetention); err != nil {
			return fmt.Errorf("--auto-compaction-retention is not valid: %w", err)
		}
		return nil
	}
	return fmt.Errorf("--auto-compaction-retention %q is not valid with --auto-compaction-mode %q", o.compactionRetention, o.compactionMode)
}
