package main

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/srv"
	"go.etcd.io/etcd/client/pkg/v3/types"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/etcd/internal/endpoint"
	"github.com/replkv/replkv/etcd/internal/roster"
)

const defaultPeerURL = "http://localhost:2380"

// member is a member in --initial-cluster.
type member struct {
	name string
	urls endpoint.List
	replkv.Member
}

// parseCluster parses a list in the form of --initial-cluster. A name is repeated for each of its
// URLs.
func parseCluster(list, token string) (out []member, err error) {
	for entry := range strings.SplitSeq(list, ",") {
		name, text, ok := strings.Cut(entry, "=")
		u, err := endpoint.Parse(text)
		if !ok || err != nil {
			return nil, fmt.Errorf("--initial-cluster: %q does not have the form NAME=URL, such as a=http://10.0.0.1:2380", entry)
		}
		i := slices.IndexFunc(out, func(m member) bool { return m.name == name && name != "" }) // members have no name until they start
		if i < 0 {
			i, out = len(out), append(out, member{name: name})
		}
		if !slices.Contains(out[i].urls, u) {
			out[i].urls = append(out[i].urls, u)
		}
	}
	for i, m := range out {
		if err := roster.CheckSize(m.urls.Texts()...); err != nil {
			return nil, fmt.Errorf("--initial-cluster: the URLs of %q: %w", m.name, err)
		}
		slices.SortFunc(m.urls, func(a, b endpoint.URL) int { return strings.Compare(a.Text, b.Text) }) // all initial members must choose the same address
		out[i].Member = replkv.Member{ID: roster.ID(m.urls, token), Addr: m.urls[0].Addr()}
	}
	return out, nil
}

// members returns the cluster that an empty directory bootstraps or joins. The first member is this
// one.
func (o *options) members() ([]member, error) {
	list, source, err := o.initialCluster()
	if err != nil {
		return nil, err
	}
	out, err := parseCluster(list, o.token)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(out, func(m member) bool { return m.name == o.name })
	if i < 0 {
		return nil, fmt.Errorf("%s does not include this member, %q", source, o.name)
	}
	self := out[i]
	anywhere := !o.advertisePeer.given && slices.ContainsFunc(o.listenPeer.List, endpoint.URL.Wildcard) // etcd then advertises the machine's address
	if !anywhere && !slices.ContainsFunc(self.urls, func(u endpoint.URL) bool { return reaches(o.advertisePeer.List, u) }) {
		return nil, fmt.Errorf("%s has %s for this member, but --initial-advertise-peer-urls is %s", source, self.urls, o.advertisePeer.List)
	}
	return slices.Insert(slices.Delete(out, i, i+1), 0, self), nil
}

// initialCluster returns the list of members, and the flag that it comes from.
func (o *options) initialCluster() (list, source string, err error) {
	switch given := o.cluster != "" && (o.cluster != "default="+defaultPeerURL || o.name == "default"); { // like etcd, replace its default value
	case len(o.discovery) > 0:
		return "", "", fmt.Errorf("--%s is not supported, and without it this member would bootstrap a cluster of its own: use --initial-cluster or --discovery-srv", o.discovery[0])
	case given && o.srvDomain != "":
		return "", "", fmt.Errorf("set either --initial-cluster or --discovery-srv, not both")
	case given:
		return o.cluster, "--initial-cluster", nil
	case o.srvDomain != "":
		list, err = o.lookUpCluster()
		return list, "--discovery-srv", err
	}
	return o.name + "=" + strings.Join(o.advertisePeer.Texts(), ","+o.name+"="), "--initial-cluster", nil
}

// lookUpCluster reads the members from DNS. etcd's own code does it, so that the same records work.
func (o *options) lookUpCluster() (string, error) {
	own, err := types.NewURLs(o.advertisePeer.Texts())
	if err != nil {
		return "", fmt.Errorf("--initial-advertise-peer-urls: %w", err)
	}
	suffix := ""
	if o.srvName != "" {
		suffix = "-" + o.srvName
	}
	secure, secureErr := srv.GetCluster("https", "etcd-server-ssl"+suffix, o.name, o.srvDomain, own)
	plain, plainErr := srv.GetCluster("http", "etcd-server"+suffix, o.name, o.srvDomain, own)
	if len(secure)+len(plain) == 0 {
		return "", fmt.Errorf("--discovery-srv: found no members in %s: %v; %v", o.srvDomain, secureErr, plainErr)
	}
	return strings.Join(append(secure, plain...), ","), nil
}

// reaches reports whether u is one of the URLs. Like etcd, it looks up names if they differ.
func reaches(urls endpoint.List, u endpoint.URL) bool {
	if slices.ContainsFunc(urls, func(v endpoint.URL) bool { return v.Scheme() == u.Scheme() && strings.EqualFold(v.Target, u.Target) }) {
		return true
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*stopTime)
	defer cancel()
	host, port, _ := net.SplitHostPort(u.Target)
	return !u.Unix && slices.ContainsFunc(urls, func(v endpoint.URL) bool {
		otherHost, otherPort, _ := net.SplitHostPort(v.Target)
		if v.Scheme() != u.Scheme() || port != otherPort {
			return false
		}
		these, those := lookUp(ctx, host), lookUp(ctx, otherHost)
		return slices.ContainsFunc(these, func(ip string) bool { return slices.Contains(those, ip) })
	})
}

// lookUp retries until ctx is done, because the name of a new container may take a moment to
// appear.
func lookUp(ctx context.Context, host string) []string {
	for {
		if ips, err := net.DefaultResolver.LookupHost(ctx, host); err == nil || ctx.Err() != nil {
			return ips
		}
		time.Sleep(time.Second)
	}
}
