package clientport

import (
	"context"
	"encoding/json"
	"io"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/server/internal/request/backend"
)

// memberSearch finds a member to proxy clients to. It caches the result for searchPeriod.
type memberSearch struct {
	flight singleflight.Group
	found  config.Member // last result; guarded by flight
	at     time.Time     // time of the last result; guarded by flight
}

const (
	searchPeriod   = 100 * time.Millisecond
	statusBytesMax = 1 << 20
)

// member returns the ID and client address of a running member. The address is empty if there is none.
func (m *memberSearch) member(ctx context.Context, b *backend.Backend) (id uint64, client string) {
	found, _, _ := m.flight.Do("", func() (any, error) {
		if time.Since(m.at) > searchPeriod {
			m.found, m.at = findMember(ctx, b), time.Now()
		}
		return m.found, nil
	})
	member := found.(config.Member)
	return member.ID, member.Client
}

// findMember queries all configured nodes in parallel, and returns the first running member to respond.
func findMember(ctx context.Context, b *backend.Backend) config.Member {
	found := make(chan config.Member, len(b.Config.Members))
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	dialledBy := make(map[uint64]uint64)
	for _, p := range b.Node.Peers() {
		dialledBy[p.ID] = p.DialledBy
	}
	for _, m := range b.Config.Members {
		wg.Go(func() {
			if dialledBy[m.ID] == 0 || !isMemberWithData(ctx, b, m, dialledBy[m.ID]) {
				m = config.Member{}
			}
			found <- m
		})
	}
	for range b.Config.Members {
		if m := <-found; m.ID != 0 {
			return m
		}
	}
	return config.Member{}
}

// isMemberWithData reports whether m is a running member of this node's former cluster, which still lists this node with a
// different incarnation and dials it.
//
// A configured address may belong to another cluster with the same ID. The responding node must therefore have the given
// incarnation, taken from the inbound peer connection, and the configured client address.
func isMemberWithData(ctx context.Context, b *backend.Backend, m config.Member, incarnation uint64) bool {
	response, err := b.GetFromMember(ctx, m.ID, admin.Dialable(m.Admin, m.Peer), "/v1/status?group=1", nil)
	if err != nil {
		return false
	}
	defer func() { _ = response.Body.Close() }()
	var status admin.Status
	err = json.NewDecoder(io.LimitReader(response.Body, statusBytesMax)).Decode(&status)
	if err != nil || status.Cluster != b.Config.Cluster.ID || status.Self.ID != m.ID || len(status.Groups) != 1 {
		return false
	}
	if status.Self.Incarnation != incarnation || admin.Dialable(status.Self.Client, m.Peer) != admin.Dialable(m.Client, m.Peer) {
		return false
	}
	group := &status.Groups[0]
	self, _ := group.Membership.Find(b.Config.Node.ID)
	return group.Role != "absent" && group.Role != "failed" && status.State != admin.StateRefused &&
		self != nil && self.Incarnation != 0 && self.Incarnation != b.Node.Incarnation()
}
