package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/replkv/replkv"
)

// A node's port is basePort plus its ID, unless -addr is set.
const basePort = 50050

const usageHead = `usage: node [flags] <id> [peer addresses]
       node [flags] -join <addresses> <id>

<id> is a positive number. Peers are separated by commas. Each is host:port,
where the port is 50050 + the peer's id, or id=host:port. Without peers, the
node is a single member. With -join, it joins a running cluster. Peers and
-join only matter while the data directory is empty. After that, they only
help to find the members.

`

// options contains the parsed command line.
type options struct {
	id      string
	addr    string // address for peers and clients
	dir     string
	members []replkv.Member // the initial members, including this node; empty if join is set
	join    []string        // addresses of members to contact
	verbose bool
	usage   string
}

// parse parses the command line. Flags may appear anywhere.
func parse(args []string) (options, error) {
	var o options
	var join string
	fs := flag.NewFlagSet("node", flag.ContinueOnError)
	fs.StringVar(&o.addr, "addr", "", "`host:port` on this machine's loopback interface (default 127.0.0.1:(50050+id))")
	fs.StringVar(&o.dir, "dir", "", "data `directory` (default replkv-data/node-<id>)")
	fs.StringVar(&join, "join", "", "`addresses` of members of a running cluster to join, host:port separated by commas")
	fs.BoolVar(&o.verbose, "v", false, "log to stderr")
	var usage strings.Builder
	usage.WriteString(usageHead)
	fs.SetOutput(&usage)
	fs.PrintDefaults()
	o.usage = usage.String()
	fs.SetOutput(io.Discard)
	fs.Usage = func() {}

	words, err := parseMixed(fs, args)
	if err != nil {
		return o, err
	}
	if err := o.place(words); err != nil {
		return o, err
	}
	if join != "" {
		return o, o.parseJoin(join, words[1:])
	}
	return o, o.parsePeers(words[1:])
}

// parseMixed parses flags that appear before, between and after the other arguments.
func parseMixed(fs *flag.FlagSet, args []string) (words []string, err error) {
	for {
		if err := fs.Parse(args); err != nil {
			return nil, err
		}
		if args = fs.Args(); len(args) == 0 {
			return words, nil
		}
		words, args = append(words, args[0]), args[1:]
	}
}

// place determines the node's ID, address and directory.
func (o *options) place(words []string) error {
	if len(words) == 0 {
		return errors.New("no id given: use node <id> [peer addresses]; see -h")
	}
	n, err := parseID(words[0])
	if err != nil {
		return err
	}
	o.id = words[0]
	if o.addr == "" {
		port := basePort + n
		if port > 65535 {
			return fmt.Errorf("id %s: port %d is out of range; set -addr", o.id, port)
		}
		o.addr = net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
	}
	host, _, err := net.SplitHostPort(o.addr)
	if err != nil {
		return fmt.Errorf("-addr %q is not host:port", o.addr)
	}
	if host != "localhost" && !net.ParseIP(host).IsLoopback() {
		return fmt.Errorf(`%s is not a loopback address, and this example trusts every caller: use "replkv serve" between machines`, host)
	}
	if o.dir == "" {
		o.dir = filepath.Join("replkv-data", "node-"+o.id)
	}
	return nil
}

// parseID parses an ID. It accepts 1 but not 01, so that each ID can be written in only one way.
func parseID(s string) (int, error) {
	n, err := strconv.Atoi(s)
	if err != nil || n < 1 || strconv.Itoa(n) != s {
		return 0, fmt.Errorf("id %q is not a positive number", s)
	}
	return n, nil
}

// parsePeers determines the initial members. The list may include this node, so that all nodes can
// be started with the same list.
func (o *options) parsePeers(words []string) error {
	o.members = []replkv.Member{{ID: o.id, Addr: o.addr}}
	for _, peer := range strings.Split(strings.Join(words, ","), ",") {
		if peer == "" {
			continue
		}
		m, err := parsePeer(peer)
		if err != nil {
			return err
		}
		if m == o.members[0] {
			continue
		}
		for _, other := range o.members {
			if m.ID == other.ID || m.Addr == other.Addr {
				return fmt.Errorf("peer %q: the cluster already has node %s at %s", peer, other.ID, other.Addr)
			}
		}
		o.members = append(o.members, m)
	}
	return nil
}

// parseJoin parses the addresses of members to contact. It rejects a list of peers, because that
// would bootstrap a new cluster.
func (o *options) parseJoin(join string, peers []string) error {
	if len(peers) > 0 {
		return fmt.Errorf("set either -join or the peers %q, not both", strings.Join(peers, " "))
	}
	for _, addr := range strings.Split(join, ",") {
		host, port, err := net.SplitHostPort(addr)
		switch {
		case err != nil || host == "" || port == "" || port == "0":
			return fmt.Errorf("-join %q is not host:port", addr)
		case addr == o.addr:
			return fmt.Errorf("-join %s is this node's own address", addr)
		}
		o.join = append(o.join, addr)
	}
	return nil
}

func parsePeer(s string) (replkv.Member, error) {
	id, addr, explicit := strings.Cut(s, "=")
	if !explicit {
		id, addr = "", s
	}
	host, port, err := net.SplitHostPort(addr)
	n, portErr := strconv.Atoi(port)
	if err != nil || host == "" || portErr != nil || n < 1 || n > 65535 {
		return replkv.Member{}, fmt.Errorf("peer %q is not host:port or id=host:port", s)
	}
	if !explicit {
		if n <= basePort {
			return replkv.Member{}, fmt.Errorf("peer %q: the port must be %d + id; for any other port, write id=%s", s, basePort, s)
		}
		id = strconv.Itoa(n - basePort)
	}
	if _, err := parseID(id); err != nil {
		return replkv.Member{}, fmt.Errorf("peer %q: %w", s, err)
	}
	return replkv.Member{ID: id, Addr: addr}, nil
}
