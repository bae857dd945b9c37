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

// memberSearch finds a member for the clients of a proxy. However many clients arrive, it asks the other nodes at most
// once in a searchPeriod.
type memberSearch struct {
	flight singleflight.Group
	found  config.Member // by the last search; guarded by flight
	at     time.Time     // when that ended; guarded by flight
}

const (
	searchPeriod   = 100 * time.Millisecond
	statusBytesMax = 1 << 20
)

// member returns a running member and its client address, "" when there is none.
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

// findMember asks all nodes of the configuration, and takes the first that is a running member.
func findMember(ctx context.Context, b *backend.Backend) config.Member {
	found := make(chan config.Member, len(b.Config.Members))
	var asked sync.WaitGroup
	defer asked.Wait()
	ctx, cancel := context.WithTimeout(ctx, memberTime)
	defer cancel()
	dialledBy := make(map[uint64]uint64)
	for _, p := range b.Node.Peers() {
		dialledBy[p.ID] = p.DialledBy
	}
	for _, m := range b.Config.Members {
		asked.Go(func() {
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

// isMemberWithData asks a node whether it is a running member of the cluster that this node belonged to: that cluster
// knows this node with another data directory, and dials it. incarnation is that of the node that has dialled under the
// member's id. An address in the configuration may belong to another cluster with the same id, so the node that answers
// must have this incarnation and confirm its client address.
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
