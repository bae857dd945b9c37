package auth

import (
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"github.com/connectraft/connect/config"
)

// Hosts protects the HTTP and admin ports from DNS rebinding. If a web site makes its own name
// resolve to the node, browsers treat its requests as same-origin, and only Host identifies them.
//
// It holds the configured names. A nil Hosts accepts every request.
type Hosts map[string]bool

// NewHosts returns the names in the cluster file. It returns nil if the node has users, whose
// credentials a foreign page lacks, or if isInsecure is set.
func NewHosts(c *config.Config, isInsecure bool) Hosts {
	if isInsecure || isEnabled(c.Access) {
		return nil
	}

	h := Hosts{}
	for _, m := range c.Members {
		for _, address := range []string{m.Peer, m.Client, m.Admin, m.HTTP, m.ListenAdmin} {
			h[hostName(address)] = true
		}
	}
	for _, origin := range c.HTTP.Origins {
		_, address, _ := strings.Cut(origin, "://")
		h[hostName(address)] = true
	}
	return h
}

// Check returns an error if a plaintext request names a host that a foreign web site could own.
func (h Hosts) Check(r *http.Request) error {
	if h == nil {
		return nil
	}

	name := hostName(r.Host)
	isReserved := !strings.Contains(name, ".") || // includes a missing Host
		strings.HasSuffix(name, ".localhost") || strings.HasSuffix(name, ".internal")
	if isReserved || h[name] || usesTLS(r) {
		return nil
	}
	if _, err := netip.ParseAddr(name); err == nil {
		return nil
	}
	return fmt.Errorf("the Host %.80q may belong to a foreign web page: use an IP address or "+
		"localhost, list the name in http.origins, or enable TLS or users", name)
}

// hostName returns the host of an address, whose port is optional, in its canonical form.
func hostName(address string) string {
	return strings.ToLower(strings.TrimSuffix((&url.URL{Host: address}).Hostname(), "."))
}
