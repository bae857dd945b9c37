package statemachine

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"

	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/state/typed"
)

// Key names the argument fields that determine which shard runs the command. Without fields, the whole argument is the key.
// On a sharded cluster, every command must declare Key or [Command.AllShards], and may access only the data of its keys. Other
// clusters ignore both declarations. Key returns c.
//
// A key is a string, a byte slice or an integer. It can be the field tagged connect:"user", but not a composite [Key]. Keys hash
// to slots as in Redis Cluster: if a key contains a hash tag, such as {ann} in "{ann}:savings", only the tag is hashed. A command
// whose keys are in different slots fails with the code CROSSSLOT.
//
// After a command is deployed on a sharded cluster, its key fields can be renamed, but the choice of fields cannot change.
func (c *Command[S, A, R]) Key(fields ...string) *Command[S, A, R] {
	declareRouting(c.untyped.declaration, "Key", fields)
	return c
}

// AllShards marks a read that has no key, and that each shard answers separately. Call it with [Command.Each]. On a sharded
// cluster, Call, Start and Watch fail with the code ALLSHARDS, unless their caller is the group of one shard. AllShards returns c.
func (c *Command[S, A, R]) AllShards() *Command[S, A, R] {
	declareRouting(c.untyped.declaration, "AllShards", nil)
	return c
}

// declareRouting implements the method Key or AllShards, and records any error in d.
func declareRouting(d *typed.Declaration, method string, fields []string) {
	switch {
	case d.Err != nil:
	case d.HasKey() || d.IsAllShards:
		d.Err = fmt.Errorf("command %s: want only one call of Key or AllShards", d.Name)
	case method == "Key":
		if err := d.DeclareKey(fields); err != nil {
			d.Err = fmt.Errorf("command %s: Key: %w", d.Name, err)
		}
	case !d.IsRead:
		d.Err = fmt.Errorf("command %s: AllShards: a write runs on one shard, and needs a Key", d.Name)
	default:
		d.IsAllShards = true
	}
}

// Each runs an [Command.AllShards] read on one shard after another, and yields each result as [Command.Call] would return it:
//
//	for free, err := range seats.Free.Each(ctx, c, struct{}{}) { … }
//
// The shards answer at different times, so the results are not a consistent snapshot. After an error from one shard, Each
// continues with the next. It yields a single result if the cluster is unsharded or unreachable, or if the command has a key.
func (c *Command[S, A, R]) Each(ctx context.Context, caller Caller, args A) iter.Seq2[R, error] {
	return typedResults[R](c.untyped.each(ctx, caller, &args))
}

//go:noinline
func (c *untypedCommand) each(ctx context.Context, caller Caller, args any) iter.Seq2[any, error] {
	result := func(encoded []byte, err error) (any, error) {
		if err != nil {
			return nil, err
		}
		return c.decodeAny(encoded)
	}
	return func(yield func(any, error) bool) {
		request, err := c.encodeCopy(args)
		if err != nil {
			yield(result(nil, err))
			return
		}
		// An unsharded cluster answers this call, and a sharded one rejects it with the number of shards. A cached number
		// would omit shards after a split.
		encoded, err := caller.Call(ctx, request)
		count, isSharded := shardCountIn(err)
		if !isSharded {
			yield(result(encoded, err))
			return
		}
		for _, group := range shard.Groups(count) {
			request.shard = group
			if !yield(result(caller.Call(ctx, request))) {
				return
			}
		}
	}
}

// shardCountIn returns the number of shards if err is an ALLSHARDS rejection.
func shardCountIn(err error) (count int, ok bool) {
	e, ok := errors.AsType[*Error](err)
	if !ok {
		return 0, false
	}
	return shard.ParseAllShards(e.code + " " + e.text)
}

// PendingWork calls visit for each timer and outbox item. kind describes the declaration, and id identifies the item within it. It is
// for shard.Ledger.
func (m *machine) PendingWork(visit func(kind, id string)) error {
	for _, f := range m.schedule.fields {
		kind := fmt.Sprintf("%q timers", f.name)
		f.identify(func(id string) { visit(kind, id) })
	}
	for _, e := range m.effects {
		items, err := e.declaration.Effect.Fetch(m.Query, typed.Selection{Limit: math.MaxInt, OnlyIDs: true})
		if err != nil {
			return err
		}
		kind := fmt.Sprintf("%q effects", e.declaration.Name)
		for _, item := range items {
			visit(kind, fmt.Sprint(item.ID))
		}
	}
	return nil
}

// Topics returns the topics of all Feeds that have events. It is for packages split and smtest.
func (m *machine) Topics() (topics []string) {
	for _, f := range m.feeds {
		topics = f.appendTopics(topics)
	}
	return topics
}

// RetainTopics deletes the topics of all Feeds, and the leases, for which owns returns false. It runs after the
// state's Retain method, and is for shard.Retain.
func (m *machine) RetainTopics(owns func(topic string) bool) {
	for _, f := range m.feeds {
		f.retain(owns)
	}
	for _, b := range m.schedule.leases {
		b.field.retain(owns)
	}
	m.commands.indexes.afterCommand()
}

// Shard returns the group to which [Command.Each] has addressed the request, or 0.
func (r privateRequest) Shard() uint64 { return r.shard }
