package main

import (
	"net"
	"slices"
	"strings"

	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/security/certs"
	"github.com/connectraft/connect/internal/system/dial"
)

// hostsFor returns the subject alternative names for a member's new certificate. Without --host, they include those of an earlier
// --host, which clients may still dial. These cannot be distinguished from a former address of the member, so it prints them.
func (m *certGenerator) hostsFor(member *config.Member, members []config.Member) []string {
	hosts := append(hostsOf(member), m.hosts...)
	earlier, err := m.otherHosts(member)
	if err != nil {
		earlier = m.sharedHosts(members)
	}

	file, list := remote.CertFile(m.dir, remote.NodeFile(member.ID)), strings.Join(earlier, ", ")
	switch {
	case len(earlier) == 0:
	case m.hosts != nil:
		m.logf("warning: %s will not be valid for %s, which --host omits; clients that dial such a name will reject it", file, list)
	default:
		m.logf("%s keeps %s, which the cluster file does not list for member %d; to drop a name, renew with --host and only "+
			"the names to keep, or with --host=", file, list, member.ID)
		hosts = append(hosts, earlier...)
	}
	return hosts
}

// otherHosts returns the names in a member's existing certificate that neither the cluster file nor --host lists.
func (m *certGenerator) otherHosts(member *config.Member) ([]string, error) {
	text, err := certs.ReadFile(remote.CertFile(m.dir, remote.NodeFile(member.ID)))
	if err != nil {
		return nil, err
	}
	return certs.OtherHosts(text, append(hostsOf(member), m.hosts...))
}

// sharedHosts returns the otherHosts that all existing certificates have in common, such as a load balancer's name.
func (m *certGenerator) sharedHosts(members []config.Member) (shared []string) {
	isFirst := true
	for i := range members {
		hosts, err := m.otherHosts(&members[i])
		if err != nil {
			continue
		}
		shared = slices.DeleteFunc(hosts, func(host string) bool { return !isFirst && !slices.Contains(shared, host) })
		isFirst = false
	}
	return shared
}

// hostsOf returns the subject alternative names for a node: its configured hosts and loopback.
func hostsOf(m *config.Member) []string {
	hosts := []string{"localhost", "127.0.0.1", "::1"}
	for _, address := range []string{m.Client, m.HTTP, m.Admin, m.Peer} {
		host := dial.CertificateHost(address)
		if host == "" || net.ParseIP(host).IsUnspecified() {
			continue
		}
		if !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}
