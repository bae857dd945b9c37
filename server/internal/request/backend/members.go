package backend

import (
	"context"
	"net/http"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/node"
)

// GetFromMember sends a GET request to a member's admin port. onBehalfOf is the originating request, or nil.
func (b *Backend) GetFromMember(ctx context.Context, id uint64, address, path string,
	onBehalfOf *http.Request,
) (*http.Response, error) {
	url, transport := b.TLS.AdminTransport(id, address)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url+path, nil)
	if err != nil {
		return nil, err
	}
	b.Auth.AddCredentials(request, onBehalfOf)
	return transport.RoundTrip(request)
}

// NodeMember converts a configured member to a node.Member.
func NodeMember(m config.Member) node.Member {
	return node.Member{ID: m.ID, Address: m.Peer, Client: m.Client, Admin: m.Admin}
}

// LeaderHint returns the client address of a group's leader when it is another node, else "".
func (b *Backend) LeaderHint(g *node.Group) string {
	leader := g.Leader()
	if leader == b.Config.Node.ID {
		return ""
	}
	return b.ClientAddress(leader)
}

// ClientAddress returns the client address of a member, or "" for an unknown one. The membership of the first group
// takes precedence over the configuration.
func (b *Backend) ClientAddress(id uint64) string {
	if m, ok := b.DefaultGroup.Member(id); ok && m.Client != "" {
		return m.Client
	}
	configured, _ := b.Config.Member(id)
	return configured.Client
}
