package admin

import (
	"net"
	"net/netip"
)

// Dialable returns an admin address that other machines can dial: a wildcard host is replaced by the host of the
// member's peer address.
func Dialable(address, peer string) string {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return address
	}
	if ip, err := netip.ParseAddr(host); host != "" && (err != nil || !ip.IsUnspecified()) {
		return address
	}
	peerHost, _, err := net.SplitHostPort(peer)
	if err != nil {
		return address
	}
	return net.JoinHostPort(peerHost, port)
}
