package peerlist

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/kv"
)

// ErrWhich means that neither the host name nor the addresses single out an entry, so the caller
// has to give an ID.
var ErrWhich = errors.New("cannot tell which member this is")

// ErrNone is an ErrWhich for a machine that matches no entry. It may get its address later.
var ErrNone = fmt.Errorf("%w", ErrWhich)

// Self returns this member's entry: the one with the given ID and address, either of which may be
// "". If both are, it is the entry that the machine's host name or addresses match.
func Self(list []kv.Member, id, addr string) (kv.Member, error) {
	if id == "" && addr == "" {
		return thisMachine().find(list)
	}
	if clean, err := input.Addr(addr); err == nil {
		addr = clean
	}
	i := slices.IndexFunc(list, func(m kv.Member) bool { return strings.EqualFold(m.ID, id) || (id == "" && m.Addr == addr) })
	switch {
	case i < 0 && id == "":
		return kv.Member{}, fmt.Errorf("no member has the address %s: the list is %s", addr, Format(list...))
	case i < 0:
		return kv.Member{}, fmt.Errorf("no member has the ID %q: the list is %s", id, Format(list...))
	case addr != "" && list[i].Addr != addr:
		return kv.Member{}, fmt.Errorf("the list has %s, but the member's address is %s", Format(list[i]), addr)
	}
	return list[i], nil
}

// machine is what a machine knows about itself.
type machine struct {
	name   string
	addrs  []netip.Addr
	lookUp func(ctx context.Context, network, host string) ([]netip.Addr, error)
}

// thisMachine leaves out what the system does not reveal. The error of find shows what is left.
func thisMachine() machine {
	m := machine{lookUp: net.DefaultResolver.LookupNetIP}
	m.name, _ = os.Hostname()
	addrs, _ := net.InterfaceAddrs()
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			m.addrs = append(m.addrs, p.Addr())
		}
	}
	return m
}

// find uses the host name to choose among several entries with the machine's addresses, and the
// reverse. If the two contradict each other, it does not guess. It asks the name server only as a
// last resort.
func (m machine) find(list []kv.Member) (kv.Member, error) {
	byName := filter(list, func(x kv.Member) bool { return m.isCalled(x.ID) || m.isCalled(host(x)) })
	byAddr := filter(list, func(x kv.Member) bool {
		ip, _ := netip.ParseAddr(host(x))
		return input.Loopback(host(x)) || m.has(ip)
	})
	found := filter(byName, func(x kv.Member) bool { return slices.Contains(byAddr, x) })
	if len(found) == 0 {
		found = slices.Concat(byName, byAddr)
	}
	var unresolved error
	if len(found) == 0 {
		found, unresolved = m.resolve(list)
	}
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		return kv.Member{}, fmt.Errorf("%w: the host name %q or the addresses %v match several entries, %s", ErrWhich, m.name, m.addrs, Format(found...))
	}
	err := fmt.Errorf("%w: neither the host name %q nor the addresses %v match an entry of %s", ErrNone, m.name, m.addrs, Format(list...))
	if unresolved != nil {
		err = fmt.Errorf("%w (%v)", err, unresolved)
	}
	return kv.Member{}, err
}

// isCalled reports whether a name is the machine's, where one of the two may lack the domain.
func (m machine) isCalled(name string) bool {
	own, name := strings.ToLower(m.name)+".", strings.TrimSuffix(name, ".")+"."
	_, notIP := netip.ParseAddr(strings.TrimSuffix(name, "."))
	return m.name != "" && notIP != nil && (strings.HasPrefix(own, name) || strings.HasPrefix(name, own))
}

func (m machine) has(ip netip.Addr) bool {
	return ip.IsLoopback() || slices.Contains(m.addrs, ip.Unmap().WithZone(""))
}

// lookUpTime limits the wait for the name server.
const lookUpTime = 5 * time.Second

// resolve returns the entries whose names resolve to an address of the machine, and one of the
// errors from the name server. The names of members that have not started yet may be unknown.
func (m machine) resolve(list []kv.Member) (found []kv.Member, failed error) {
	ctx, cancel := context.WithTimeout(context.Background(), lookUpTime)
	defer cancel()
	ips, errs := make([][]netip.Addr, len(list)), make([]error, len(list))
	var wg sync.WaitGroup
	for i, x := range list {
		if _, notIP := netip.ParseAddr(host(x)); notIP != nil {
			wg.Go(func() { ips[i], errs[i] = m.lookUp(ctx, "ip", host(x)) })
		}
	}
	wg.Wait()
	for i, x := range list {
		if slices.ContainsFunc(ips[i], m.has) {
			found = append(found, x)
		} else if failed == nil {
			failed = errs[i]
		}
	}
	return found, failed
}

func host(m kv.Member) string {
	h, _, _ := net.SplitHostPort(m.Addr)
	return h
}

func filter(list []kv.Member, keep func(kv.Member) bool) []kv.Member {
	return slices.DeleteFunc(slices.Clone(list), func(m kv.Member) bool { return !keep(m) })
}

// ListenAddr returns where a member listens by default. For an IP address or localhost, that is the
// member's address. Another name may resolve to a different address on the machine itself than
// elsewhere, so the member then listens on all interfaces. One that accepts any caller opens only
// what it has been given.
func ListenAddr(addr string, insecure bool) string {
	host, port, _ := net.SplitHostPort(addr)
	if _, notIP := netip.ParseAddr(host); host != unknownHost && (notIP == nil || input.Loopback(host) || insecure) {
		return addr
	}
	return ":" + port
}
