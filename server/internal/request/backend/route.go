package backend

import (
	"errors"
	"fmt"

	"github.com/connectraft/connect/internal/shard"
	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
)

// ShardCount returns the number of shards, or 0 if the cluster is not sharded.
func (b *Backend) ShardCount() int { return b.Config.Shards.Count }

// Route returns the ID of the group that runs an admitted command, which a client has addressed to the group named. On a sharded
// cluster, groups 0 and 1 stand for the owner of the command's key, and any other group must be that owner. The error is in RESP form.
func (b *Backend) Route(named uint64, spec *commands.Spec, command []byte) (uint64, error) {
	count, d := b.ShardCount(), spec.Declaration
	switch {
	case count == 0:
		return named, nil
	case d.IsAllShards && named <= FirstGroup:
		return 0, shard.AllShards(count, d.Name)
	case d.IsAllShards:
		return named, nil
	}
	slot, err := d.Slot(command)
	if errors.Is(err, typed.ErrCrossSlot) {
		return 0, err
	}
	if err != nil {
		return 0, fmt.Errorf("ERR %w", err)
	}
	owner := shard.Group(slot, count)
	if named > FirstGroup && named != owner {
		return 0, shard.WrongShard(owner)
	}
	return owner, nil
}

// GroupFor is like Route, but returns the group itself.
func (b *Backend) GroupFor(named uint64, spec *commands.Spec, command []byte) (*node.Group, error) {
	id, err := b.Route(named, spec, command)
	if err != nil {
		return nil, err
	}
	if g := b.Group(id); g != nil {
		return g, nil
	}
	return nil, errors.New(NoGroup(id))
}

// Owns reports whether a shard may run a command that another node has routed. Any shard may run a command that clients cannot send,
// such as a tick or the result of an effect.
func (b *Backend) Owns(group uint64, command []byte) bool {
	name, _, err := typed.Split(command)
	spec := b.Commands[string(name)]
	if err != nil || spec == nil {
		return true
	}
	if group == FirstGroup {
		return false // the sender's file lacks [shards], and the sender has not applied the catalog yet
	}
	_, err = b.Route(group, spec, command)
	return err == nil
}
