package dial

import (
	"net"
	"net/netip"
	"net/url"
	"strconv"
)

// Target returns gRPC's name for an endpoint. gRPC reads endpoints as URLs, so it would refuse an
// IPv6 address with a zone, and take a host named "dns" or "unix" for a scheme. Target returns all
// other endpoints unchanged, including those that are URLs.
func Target(endpoint string) string {
	host, port, _ := net.SplitHostPort(endpoint)
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return endpoint
	}
	ip, _ := netip.ParseAddr(host)
	_, notEscaped := url.PathUnescape(endpoint)
	if (ip.Zone() != "" && notEscaped != nil) || host == "dns" || host == "unix" || host == "passthrough" {
		return "dns:///" + url.PathEscape(endpoint)
	}
	return endpoint
}
