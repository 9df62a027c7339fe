package peerlist

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"
)

// This file finds the ID and the address of a replica that has been given neither.

// HostID returns the machine's host name as a member ID.
func HostID() (string, error) {
	name, err := os.Hostname()
	if err != nil {
		return "", fmt.Errorf("cannot use the host name as the member's ID: %w", err)
	}
	id := idOf(name)
	return id, CheckID(id)
}

var notInID = regexp.MustCompile(`[^a-z0-9.-]`)

func idOf(hostName string) string {
	id := notInID.ReplaceAllString(strings.ToLower(hostName), "-")
	if CheckID(id) != nil {
		id, _, _ = strings.Cut(id, ".")
	}
	return id
}

const unknownHost = "unknown.invalid"

// ReplicaAddr returns the address of a member that joins names and listens at listen, which may be
// "". Unless that names one interface, the result is a placeholder with the member's port, and Own
// finds the address later.
func ReplicaAddr(names []string, listen string) (string, error) {
	host, port, err := net.SplitHostPort(listen)
	if ip, notIP := netip.ParseAddr(host); notIP == nil && !ip.IsUnspecified() {
		return listen, nil
	}
	if err != nil {
		_, port, _ = net.SplitHostPort(names[0])
		if slices.ContainsFunc(names, func(name string) bool { return !strings.HasSuffix(name, ":"+port) }) {
			return "", errors.New("the addresses to join have different ports, so the member cannot tell its own")
		}
	}
	return net.JoinHostPort(unknownHost, port), nil
}

// IsUnknown reports whether addr is a placeholder from ReplicaAddr.
func IsUnknown(addr string) bool { return strings.HasPrefix(addr, unknownHost+":") }

// Own returns the address among addrs of the member on this machine that has the given placeholder.
func Own(addrs []string, unknown string) (addr string, ok bool) {
	return thisMachine().own(addrs, unknown)
}

func (m machine) own(addrs []string, unknown string) (addr string, ok bool) {
	var all []netip.AddrPort
	for _, a := range addrs {
		if p, err := netip.ParseAddrPort(a); err == nil {
			all = append(all, p)
		}
	}
	prefer := func(is func(netip.AddrPort) bool) {
		if slices.ContainsFunc(all, is) {
			all = slices.DeleteFunc(all, func(p netip.AddrPort) bool { return !is(p) })
		}
	}
	_, port, _ := net.SplitHostPort(unknown)
	prefer(func(p netip.AddrPort) bool { return fmt.Sprint(p.Port()) == port }) // otherwise the port is forwarded
	prefer(func(p netip.AddrPort) bool { return !p.Addr().IsLoopback() })       // a hosts file may map the machine's name to loopback
	all = slices.DeleteFunc(all, func(p netip.AddrPort) bool { return !m.has(p.Addr()) })
	if len(all) == 0 {
		return "", false
	}
	return slices.MinFunc(all, netip.AddrPort.Compare).String(), true
}
