package config

import (
	"cmp"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/connectraft/connect/internal/system/input"
)

// insecureVariable overrides listen.insecure.
const insecureVariable = "CONNECT_LISTEN_INSECURE"

// IsInsecure reports whether the operator allows unauthenticated ports beyond loopback. It also
// reads the variable, because a configuration that was built in code has not seen the environment.
func (c *privateConfig) IsInsecure(environ func(string) string) bool {
	isSet, _ := strconv.ParseBool(input.Trim(environ(insecureVariable)))
	return c.Listen.Insecure || isSet
}

// CheckExposure returns an [*Error] with the ports of m that serve other machines without
// authentication. It ignores listen.insecure.
func (c *privateConfig) CheckExposure(m Member) error {
	t, hasUsers := c.TLS.ForNode(m.ID), c.Access.Users != "" || c.Access.OIDC != nil
	isMutual := func(mode string) bool { return t.Enabled() && mode == "mutual" }
	const forClients = `users in [access], or TLS with tls.clients = "mutual"`

	var problems []Problem
	for _, p := range []struct {
		name, address string
		isProtected   bool
		want          string
	}{
		{"peer", cmp.Or(m.ListenPeer, m.Peer), isMutual(t.Peers),
			`TLS from connect cert, with tls.peers = "mutual"`},
		{"client", cmp.Or(m.ListenClient, m.Client), hasUsers || isMutual(t.Clients), forClients},
		{"admin", cmp.Or(m.ListenAdmin, m.Admin), hasUsers || isMutual(t.Operators),
			`users in [access], or TLS with tls.operators = "mutual"`},
		{"http", m.HTTP, hasUsers || isMutual(t.Clients), forClients},
	} {
		if !p.isProtected && isPublic(p.address) {
			problems = append(problems, Problem{File: "configuration", Want: p.want,
				Reason: "the " + p.name + " port " + p.address + " is open to its network"})
		}
	}
	if len(problems) == 0 {
		return nil
	}

	problems[len(problems)-1].Want += "; see docs/security.md. If only trusted programs can " +
		"reach the ports, set " + insecureVariable + "=true instead"
	return &Error{Problems: problems}
}

// isPublic reports whether address is a valid host:port that other machines may be able to reach.
func isPublic(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil || strings.EqualFold(host, "localhost") {
		return false
	}
	ip, err := netip.ParseAddr(host)
	return err != nil || !ip.Unmap().IsLoopback()
}
