// Package endpoint reads the URLs in etcd's flags and requests.
package endpoint

import (
	"fmt"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// URL is a place where a member listens.
type URL struct {
	Text   string // as it was written, because the members' IDs depend on it
	Secure bool   // https or unixs
	Unix   bool
	Target string // host:port, or the path of a socket
}

// bracketedIPv4 matches an address from a template that also serves IPv6. Package url refuses it.
var bracketedIPv4 = regexp.MustCompile(`://\[([0-9.]+)\]`)

// Parse accepts the schemes http, https, unix and unixs.
func Parse(text string) (URL, error) {
	u, err := url.Parse(bracketedIPv4.ReplaceAllString(text, "://$1"))
	switch {
	case err != nil:
	case (u.Scheme == "http" || u.Scheme == "https") && u.Port() != "":
		return URL{Text: text, Secure: u.Scheme == "https", Target: u.Host}, nil
	case (u.Scheme == "unix" || u.Scheme == "unixs") && u.Opaque+u.Host+u.Path != "":
		return URL{Text: text, Secure: u.Scheme == "unixs", Unix: true, Target: u.Opaque + u.Host + u.Path}, nil
	}
	return URL{}, fmt.Errorf("%q is not a URL with a port or a socket, such as http://10.0.0.1:2380 or unix:///run/etcd.sock", text)
}

// Network returns the name of the network for package net.
func (u URL) Network() string {
	if u.Unix {
		return "unix"
	}
	return "tcp"
}

// Scheme returns the scheme in lower case.
func (u URL) Scheme() string {
	scheme, _, _ := strings.Cut(u.Text, ":")
	return strings.ToLower(scheme)
}

// Wildcard reports whether the host stands for all of the machine's addresses.
func (u URL) Wildcard() bool {
	host, _, err := net.SplitHostPort(u.Target)
	return !u.Unix && err == nil && (host == "" || net.ParseIP(host).IsUnspecified())
}

// socketPort is the port in the address of a socket, because the store's addresses must have one.
const socketPort = ":unix"

// Addr returns the address under which the store knows a member with this URL. A wildcard such as
// 0.0.0.0 becomes the loopback address, which is where a connection to it arrives.
func (u URL) Addr() string {
	host, port, err := net.SplitHostPort(u.Target)
	switch {
	case err != nil:
		return u.Target + socketPort
	case !u.Wildcard():
		return u.Target
	case strings.Contains(host, ":"):
		return net.JoinHostPort("::1", port)
	}
	return net.JoinHostPort("127.0.0.1", port)
}

// At returns a URL with the scheme of u for one of the store's addresses.
func (u URL) At(addr string) URL {
	u.Target = strings.TrimSuffix(addr, socketPort)
	u.Text = u.Scheme() + "://" + u.Target
	return u
}

// List is a list of URLs.
type List []URL

// ParseList parses URLs, and drops repeated ones.
func ParseList(texts []string) (l List, err error) {
	for _, text := range texts {
		u, err := Parse(text)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(l, u) {
			l = append(l, u)
		}
	}
	return l, nil
}

// Texts returns the URLs as they were written.
func (l List) Texts() (texts []string) {
	for _, u := range l {
		texts = append(texts, u.Text)
	}
	return texts
}

func (l List) String() string { return strings.Join(l.Texts(), ",") }

// AnySecure reports whether one of the URLs uses TLS.
func (l List) AnySecure() bool { return slices.ContainsFunc(l, func(u URL) bool { return u.Secure }) }

// AllSecure reports whether none of the URLs uses plain text.
func (l List) AllSecure() bool { return !slices.ContainsFunc(l, func(u URL) bool { return !u.Secure }) }

// Has reports whether one of the URLs has the address addr.
func (l List) Has(addr string) bool {
	return slices.ContainsFunc(l, func(u URL) bool { return strings.EqualFold(u.Addr(), addr) })
}
