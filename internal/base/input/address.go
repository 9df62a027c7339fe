package input

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

var spacedEquals = regexp.MustCompile(`[ \t\p{Zs}]*=[ \t\p{Zs}]*`)

// List splits a list whose entries contain no spaces. Commas, semicolons, spaces and line ends
// separate them. The entries may be quoted, and the list may be in brackets. A blank text is an
// empty list.
func List(text string) ([]string, error) {
	inner := Bare(text)
	if strings.HasPrefix(inner, "[") && strings.HasSuffix(inner, "]") && !isIP(inner[1:len(inner)-1]) {
		inner = inner[1 : len(inner)-1]
	}
	entries := strings.FieldsFunc(spacedEquals.ReplaceAllString(inner, "="), func(r rune) bool { return r == ',' || r == ';' || unicode.IsSpace(r) })
	for i, entry := range entries {
		entries[i] = Bare(entry)
	}
	entries = slices.DeleteFunc(entries, func(entry string) bool { return entry == "" })
	if len(entries) == 0 && strings.ContainsAny(inner, ",;") { // such as "$A,$B" without these variables
		return nil, fmt.Errorf("the list %q has only empty entries", text)
	}
	return entries, nil
}

func isIP(text string) bool {
	_, err := netip.ParseAddr(text)
	return err == nil
}

var (
	plainHost = regexp.MustCompile(`^[A-Za-z0-9_.:-]*$`)
	login     = regexp.MustCompile(`^([A-Za-z]+://)?[^/:@]+:([^/@]|/[^/]).*@`)
	digits    = regexp.MustCompile(`^[0-9]+$`)
)

// Addr returns an address in the form host:port, with the host in lower case. The host may be
// empty. The address may be written as a URL without a path, and HasTLSScheme then reports whether
// it asks for TLS.
func Addr(text string) (string, error) {
	addr := Bare(text)
	if login.MatchString(addr) {
		return "", errors.New("the address contains a user and a password, which are not supported: write it as host:port")
	}
	if scheme, rest, ok := strings.Cut(addr, "://"); ok {
		if !slices.Contains([]string{"http", "https", "tcp", "grpc", "grpcs"}, strings.ToLower(scheme)) {
			return "", fmt.Errorf("%q has the unknown scheme %q: write it as host:port", text, scheme)
		}
		if addr = strings.TrimSuffix(rest, "/"); strings.ContainsAny(addr, "/?#@") {
			return "", errors.New("the URL contains more than a host and a port: write it as host:port") // not quoted, because it may have a password
		}
	}
	host, port, err := net.SplitHostPort(addr)
	switch {
	case addr == "":
		return "", errors.New("the address is empty: write it as host:port")
	case strings.ContainsAny(addr, ",;"):
		return "", fmt.Errorf("%q is a list, but must be a single host:port", text)
	case digits.MatchString(addr):
		return "", fmt.Errorf("%q is only a port: write it as host:port, such as 127.0.0.1:%s", text, addr)
	case err != nil && strings.Count(addr, ":") > 1 && !strings.HasPrefix(addr, "[") && !strings.Contains(addr, "."):
		return "", fmt.Errorf("%q is not host:port: an IPv6 address needs brackets and a port, such as [::1]:7000", text)
	case err == nil && port == "", err != nil && (!strings.Contains(addr, ":") || strings.HasSuffix(addr, "]")):
		return "", fmt.Errorf("%q has no port: write it as host:port", text)
	case err != nil || strings.ContainsFunc(addr, unicode.IsSpace):
		return "", fmt.Errorf("%q does not have the form host:port", text)
	}
	if _, err := strconv.ParseUint(port, 10, 16); err != nil && digits.MatchString(port) {
		return "", fmt.Errorf("the port of %q is above 65535", text)
	}
	if plainHost.MatchString(host) { // letter case matters in the zone of an IPv6 address, and in a path
		host = strings.ToLower(host)
	}
	return net.JoinHostPort(host, port), nil
}

// HasTLSScheme reports whether a text contains an address that is written as a URL with TLS.
func HasTLSScheme(text string) bool {
	text = strings.ToLower(text)
	return strings.Contains(text, "https://") || strings.Contains(text, "grpcs://")
}

// Endpoint is like Addr, but also accepts gRPC's names for targets, such as dns:///host:port.
func Endpoint(text string) (string, error) {
	scheme, rest, _ := strings.Cut(text, ":")
	switch {
	case digits.MatchString(rest): // a host with the name of a scheme
	case scheme == "unix" || scheme == "unix-abstract":
		return text, nil
	case scheme == "dns" || scheme == "passthrough":
		_, err := Addr(rest[strings.LastIndex(rest, "/")+1:]) // without a port, gRPC would dial 443
		return text, err
	}
	return Addr(text)
}

// Loopback reports whether only the same machine can reach a host.
func Loopback(host string) bool {
	ip := net.ParseIP(host)
	return strings.EqualFold(strings.TrimSuffix(host, "."), "localhost") || (ip != nil && ip.IsLoopback())
}
