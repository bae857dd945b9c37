package config

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/system/tomlfile"
)

// check reports missing keys, and values that are valid alone but conflict with each other. It skips keys that already
// have a problem.
func (l *loader) check(noNode bool) {
	l.requireKeys("cluster", "id")
	if !noNode {
		l.requireKeys(nodeTable, "id", "data")
	}
	if l.hasTable(accessTable) && l.config.Access.OIDC == nil { // an empty table would protect nothing
		l.requireKeys(accessTable, "users")
	}
	l.checkMembers()
	l.checkShards()
	if l.hasTable(tlsTable) { // an empty table is an error too: it would leave TLS off
		l.requireKeys(tlsTable, "cert", "key", "ca")
	}
	if !noNode {
		l.checkNode()
	}
	c := l.config
	l.require(c.Raft.ElectionTicks > c.Raft.HeartbeatTicks,
		"raft.election_ticks", "more than", "raft.heartbeat_ticks")
	l.require(c.Limits.Entry >= c.Limits.Command,
		"limits.entry", "at least", "limits.command")
	l.require(c.Limits.InflightBytes >= c.Limits.Command,
		"limits.inflight_bytes", "at least", "limits.command")
	l.require(c.Log.Segment >= 2*c.Limits.Entry,
		"log.segment", "at least twice", "limits.entry")
}

// require reports a problem unless ok, which is a relation between the values at path and other. The problem names
// path, or other if path is not set in the file.
func (l *loader) require(ok bool, path, relation, other string) {
	set, there := l.good[path]
	otherSet, otherThere := l.good[other]
	switch {
	case ok || there && !set || otherThere && !otherSet:
	case there:
		l.report(path, fmt.Sprintf("%s is %s", other, l.config.setting(other).format()), relation+" "+other)
	default:
		l.report(other, fmt.Sprintf("%s is %s", path, l.config.setting(path).format()),
			fmt.Sprintf("%s to be %s %s", path, relation, other))
	}
}

// checkNode requires that this node is one of the members.
func (l *loader) checkNode() {
	const path = "node.id"
	if _, ok := l.config.Member(l.config.Node.ID); ok || !l.good[path] {
		return
	}
	var ids []string
	for i, m := range l.config.Members {
		if !l.good[tomlfile.Child(tomlfile.Element(memberTable, i), "id")] {
			return // the member with the invalid id may be this node
		}
		if id := fmt.Sprint(m.ID); !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	if len(ids) > 0 {
		l.report(path, "no such member", "the id of a member: "+oneOf(ids))
	}
}

// checkMembers requires that no two members have an id or an address in common.
func (l *loader) checkMembers() {
	seen := make(map[string]string)
	for i := range l.config.Members {
		m := &l.config.Members[i]
		for _, s := range m.settings() {
			path := tomlfile.Child(tomlfile.Element(memberTable, i), s.key)
			isAddress := s.example != ""
			if !l.good[path] || !s.required() && !isAddress { // only ids and addresses must be unique
				continue
			}
			kind, own, each := "id", s.format(), "member"
			if isAddress {
				kind, own, each = "address", m.canonicalAddress(*s.field.(*string)), "member and listener"
			}
			if first, twice := seen[kind+own]; twice && !hasPortZero(own) {
				l.report(path, fmt.Sprintf("duplicate of %s on line %d", label(first),
					l.places[first].Line), "a unique "+kind+" for each "+each)
				continue
			}
			seen[kind+own] = path
			if isAddress {
				l.checkHost(path, s)
			}
		}
		l.checkListeners(i)
	}
}

// checkListeners checks the addresses that a member binds, against listen.public and for port conflicts. A listen_* key
// replaces the published address here: with a port mapping, one can be loopback while the other is not.
func (l *loader) checkListeners(member int) {
	m, table := &l.config.Members[member], tomlfile.Element(memberTable, member)
	type listener struct {
		path, at string
		own      bool // from a listen_* key; checkMembers has compared the published addresses
	}
	var before []listener
	for _, p := range []struct{ key, address, listen, example string }{
		{"peer", m.Peer, m.ListenPeer, "127.0.0.1:7101"},
		{"client", m.Client, m.ListenClient, "127.0.0.1:7001"},
		{"admin", m.Admin, m.ListenAdmin, "127.0.0.1:7201"},
		{"http", m.HTTP, "", "127.0.0.1:7301"},
	} {
		now := listener{path: tomlfile.Child(table, p.key), at: p.address}
		if listen := tomlfile.Child(table, "listen_"+p.key); l.places[listen].Line != 0 {
			now = listener{path: listen, at: p.listen, own: true}
		}
		if !l.good[now.path] || now.at == "" {
			continue
		}
		l.checkPublic(now.path, now.at, p.example)
		for _, other := range before {
			if (now.own || other.own) && overlap(now.at, other.at) {
				l.report(now.path, fmt.Sprintf("port conflicts with %s on line %d", label(other.path),
					l.places[other.path].Line), "a unique port for each listener")
			}
		}
		before = append(before, now)
	}
}

// overlap reports whether two addresses of one machine cannot both be bound.
func overlap(a, b string) bool {
	if hasPortZero(a) {
		return false
	}
	hostA, portA, _ := net.SplitHostPort(a)
	hostB, portB, _ := net.SplitHostPort(b)
	return portA == portB && (hostA == hostB || isWildcard(hostA) || isWildcard(hostB))
}

// isWildcard reports whether a host stands for every address of the machine.
func isWildcard(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "" || err == nil && ip.IsUnspecified()
}

// canonicalAddress returns one form for all spellings of an address. A wildcard host becomes the host of the member's
// peer address, because wildcards on different machines do not conflict.
func (m *Member) canonicalAddress(address string) string {
	host, port, _ := net.SplitHostPort(address)
	if ip, err := netip.ParseAddr(host); err == nil && ip.IsUnspecified() {
		if peer, _, err := net.SplitHostPort(m.Peer); err == nil {
			host = peer
		}
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		host = ip.Unmap().String()
	} else if strings.EqualFold(host, "localhost") {
		host = "127.0.0.1"
	}
	return strings.ToLower(host) + ":" + strings.TrimLeft(port, "0")
}

// checkHost requires that other machines can dial the addresses that the cluster publishes. A wildcard is fine for http, which
// is only a listen address, and for admin, for which the others use the host of peer.
func (l *loader) checkHost(path string, s setting) {
	address := *s.field.(*string)
	host, _, _ := net.SplitHostPort(address)               // the setting has validated it
	if hasPortZero(address) && len(l.config.Members) > 1 { // the others could not know which port it is
		l.report(path, "", s.want)
	}
	if s.key != "admin" && s.key != "http" && isWildcard(host) {
		l.report(path, "cannot advertise a wildcard address",
			fmt.Sprintf("an address that other hosts can reach, such as %q; set the wildcard address in listen_%s", s.example, s.key))
	}
}

// checkPublic refuses a listen address beyond loopback, unless listen.public is true.
func (l *loader) checkPublic(path, address, example string) {
	public, there := l.good["listen.public"]
	isMalformed := there && !public
	if l.config.Listen.Public || isMalformed || !isPublic(address) {
		return
	}
	l.report(path, "not a loopback address, but public is false in [listen]",
		fmt.Sprintf("a loopback address such as %q, or public = true in [listen]", example))
}
