package peerlist

import (
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"strings"

	"github.com/replkv/replkv/kv"
)

var validID = regexp.MustCompile(`^[a-z0-9.-]{1,63}$`)

// CheckID returns an error if a member ID is invalid.
func CheckID(id string) error {
	if !validID.MatchString(id) {
		return fmt.Errorf("member ID %q must consist of 1 to 63 characters from [a-z0-9.-]", id)
	}
	return nil
}

// CheckAddr returns kv.ErrInvalidConfig if other members could not dial this address. It applies
// to all addresses, so a stricter rule would keep existing members from starting.
func CheckAddr(addr string) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || port == "" || port == "0" {
		return fmt.Errorf("%w: address %q must have the form host:port, with a nonzero port", kv.ErrInvalidConfig, addr)
	}
	if ip := net.ParseIP(host); host == "" || (ip != nil && ip.IsUnspecified()) {
		return fmt.Errorf("%w: peers cannot dial address %q", kv.ErrInvalidConfig, addr)
	}
	if !SendableAddr(addr) {
		return fmt.Errorf("%w: address %q must be printable ASCII without semicolons", kv.ErrInvalidConfig, addr)
	}
	return nil
}

var (
	hostName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]{0,253}$`)
	// dialName matches a host or a port that Config.Dial may understand, such as the path of a
	// socket.
	dialName = regexp.MustCompile(`^[A-Za-z0-9_./@][A-Za-z0-9_./@+-]*$`)
)

// CheckNewAddr returns an error unless an address may enter the table of members. Operators paste
// these addresses into commands, so none may contain what a shell or a flag parser would interpret.
// ownDial is true if the application dials its peers itself. The address then need not be one of
// TCP.
//
// Addresses that are already in the table need only pass CheckAddr, so that their members still
// start.
func CheckNewAddr(addr string, ownDial bool) error {
	host, port, _ := net.SplitHostPort(addr)
	ip, notIP := netip.ParseAddr(host)
	number, notNumber := strconv.ParseUint(port, 10, 16)
	isIP := notIP == nil && (ip.Zone() == "" || hostName.MatchString(ip.Zone()))
	hostOK := isIP || hostName.MatchString(host) || (ownDial && dialName.MatchString(host))
	portOK := (notNumber == nil && number > 0) || (ownDial && dialName.MatchString(port))
	if !hostOK || !portOK || CheckAddr(addr) != nil {
		return fmt.Errorf("address %q must be a host name or IP address that members can dial, a colon, and a port from 1 to 65535", addr)
	}
	return nil
}

// SendableAddr reports whether an address can be part of the identity that is sent to peers. gRPC
// metadata must be printable ASCII, and semicolons separate the fields.
func SendableAddr(addr string) bool {
	return !strings.ContainsFunc(addr, func(r rune) bool { return r < ' ' || r > '~' || r == ';' })
}
