package input

import (
	"net"
	"net/netip"
	"regexp"
	"strconv"
)

var hostName = regexp.MustCompile(`^[A-Za-z0-9_]([A-Za-z0-9_.-]{0,251}[A-Za-z0-9_.])?$`)

// SplitAddress parses host:port for the cluster file, the admin API and the command line. The host is a name, an IP address
// with an optional zone, or empty. The caller decides whether it accepts an empty host, and port 0.
func SplitAddress(address string) (host string, port uint16, ok bool) {
	host, digits, err := net.SplitHostPort(address)
	if err != nil {
		return "", 0, false
	}
	number, err := strconv.ParseUint(digits, 10, 16)
	_, notIP := netip.ParseAddr(host)
	isHost := host == "" || notIP == nil || hostName.MatchString(host)
	return host, uint16(number), err == nil && isHost
}
