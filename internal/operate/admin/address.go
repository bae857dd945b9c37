package admin

import (
	"net"
	"net/netip"
)

// Dialable is the admin address of a member as others reach it. One that listens on every address is asked at
// the host where its peers find it.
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
