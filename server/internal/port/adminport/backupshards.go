package adminport

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/request/backend"
)

// A node of a sharded cluster sends the shards that it stores, and relays the rest from the admin ports of other members.
//
// Every shard is sent after a linearizable read on the replica that supplies it. The shard map only selects the members to
// contact, so a stale map can fail a backup, but cannot make it incomplete or outdated.

// backupShardRounds is how many times each member is tried, because a shard can move during a long backup.
const backupShardRounds = 2

// sendSharded sends all shards, or fails. Group 1 comes last, so that it has the key declarations of all commands in the shards.
func (b *backupStream) sendSharded(r *http.Request, h *backup.Header) error {
	if h.Shards == 0 {
		return errors.New("this member has not loaded the catalog of shards yet")
	}
	missing := func() []uint64 {
		return slices.DeleteFunc(shard.Groups(h.Shards), func(id uint64) bool {
			_, hasBackup := b.have[id]
			isWanted := hasBackup || !b.only
			return b.done[id] || !isWanted
		})
	}
	var failures []error
	for round := range backupShardRounds {
		b.needsLog = round < backupShardRounds-1
		if err := b.sendLocalShards(r.Context(), missing()); err != nil {
			return err
		}
		failures = nil
		for _, m := range b.backend.Node.Group(backend.FirstGroup).Membership().Voters {
			shards := b.relayableFrom(m.ID, missing())
			if len(shards) == 0 {
				continue
			}
			if err := b.relay(r, h, m, shards); err != nil {
				failures = append(failures, fmt.Errorf("relay from member %d: %w", m.ID, err))
			}
			if b.isPartial {
				return errors.Join(failures...)
			}
		}
	}
	if ids := missing(); len(ids) > 0 {
		return errors.Join(fmt.Errorf("no current replica is available for groups %s", overview.IDs(ids)), errors.Join(failures...))
	}
	return b.sendGroup(r.Context(), backend.FirstGroup)
}

// sendLocalShards sends each given shard that has a current local replica, and skips the others.
func (b *backupStream) sendLocalShards(ctx context.Context, shards []uint64) error {
	for _, g := range b.currentReplicas(ctx, shards) {
		err := b.sendReplica(ctx, g)
		if err != nil && (b.isPartial || ctx.Err() != nil) {
			return fmt.Errorf("group %d: %w", g.ID(), err)
		}
		if err != nil {
			b.backend.Logger.Warn("cannot back up the local replica of a shard", "group", g.ID(), "error", err)
		}
		b.done[g.ID()], b.isPartial = err == nil, false
	}
	return b.out.KeepAlive()
}

// currentReplicas returns the local replicas of the given shards that complete a linearizable read in time.
func (b *backupStream) currentReplicas(ctx context.Context, shards []uint64) []*node.Group {
	ctx, cancel := context.WithTimeout(ctx, backupKeepAlive)
	defer cancel()
	replicas := make([]*node.Group, len(shards))
	var reads sync.WaitGroup
	for i, id := range shards {
		reads.Go(func() {
			if g := b.backend.Node.Group(id); g != nil && g.CatchUp(ctx) == nil {
				replicas[i] = g
			}
		})
	}
	reads.Wait()
	return slices.DeleteFunc(replicas, func(g *node.Group) bool { return g == nil })
}

// relayableFrom filters shards to those in which member is a voter. It returns none unless the member is a connected peer.
func (b *backupStream) relayableFrom(member uint64, shards []uint64) []uint64 {
	for _, peer := range b.backend.Node.Peers() {
		if peer.ID == member && peer.Connected {
			return slices.DeleteFunc(shards, func(id uint64) bool {
				s, _ := private.Of(b.backend.Node).ShardMap().Shard(id)
				return !slices.Contains(replicaid.Members(s.Voters), member)
			})
		}
	}
	return nil
}

// relay requests shards from a member, and copies those that it supplies. If the member stalls after its header, the caller of
// this node receives no more keep-alive frames, and cancels r.
func (b *backupStream) relay(r *http.Request, h *backup.Header, m node.Member, shards []uint64) error {
	if err := b.out.KeepAlive(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	headerTimeout := time.AfterFunc(backupKeepAlive, func() { cancel(overview.ErrTimeout) })
	defer headerTimeout.Stop()
	response, err := b.requestShards(r.WithContext(ctx), m, shards)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("unexpected HTTP status %s", response.Status)
	}
	in, err := backup.NewReader(response.Body)
	if err != nil {
		return err
	}
	headerTimeout.Stop()
	if from := in.Header(); from.Cluster != h.Cluster || from.Generation != h.Generation || from.UUID != h.UUID {
		return errors.New("its admin address belongs to a node of another cluster or generation")
	}
	in.OnKeepAlive = b.out.KeepAlive
	return in.Each(func(g *backup.Group) (err error) {
		if g.IsLost() && !g.IsRolledBack && b.needsLog {
			return nil
		}
		if hasNoEntries := g.IsLog() && g.After == g.Position; !hasNoEntries {
			err = b.out.Copy(*g, in)
		}
		b.done[g.ID], b.isPartial = err == nil, err != nil
		return err
	})
}

// requestShards forwards r to another member, restricted to the given shards.
func (b *backupStream) requestShards(r *http.Request, m node.Member, shards []uint64) (*http.Response, error) {
	req := admin.Backup{Shards: shards}
	for _, id := range shards {
		if have, ok := b.have[id]; ok {
			req.Have = append(req.Have, have)
		}
	}
	return postAsCaller(b.backend.TLS, r, m, r.URL.Path, req)
}
