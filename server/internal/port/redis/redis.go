// Package redis speaks the protocol of Redis on the client port: pipelines, transactions, and the builtin commands that
// every server answers itself. docs/redis.md is the manual.
//
// One goroutine serves a connection. conn.go reads and writes, and pipeline.go starts the commands and turns their answers
// into replies. subscribe.go and push.go let a client follow reads, and waiter.go has the commands that wait. listener.go passes on
// what a service announces: messages on channels (pubsub.go, census.go) and changes of keys (tracking.go). members.go explains what
// clients with several addresses are told.
package redis

import (
	"maps"
	"slices"
	"sync/atomic"

	"github.com/connectraft/connect/internal/system/deadline"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/port/clientport"
	"github.com/connectraft/connect/server/internal/port/redis/blocking"
	"github.com/connectraft/connect/server/internal/port/redis/databases"
	"github.com/connectraft/connect/server/internal/port/redis/pubsub"
	"github.com/connectraft/connect/server/internal/request/backend"
)

// Protocol serves the Redis clients of one server.
type Protocol struct {
	backend  *backend.Backend
	pubsub   *pubsub.Hub
	layout   *databases.Keeper // nil unless SELECT chooses both databases and groups
	builtins builtinTable
	timeout  *deadline.Shared // for the answers to one batch
	waiters  *blocking.Room
	roster   roster
	// readAhead is the budget for long pipelines. It is apart from that for large commands, which a client that never reads must not hold.
	readAhead atomic.Int64

	publish, shardPublish *commands.Spec   // nil = the service has no such command, or no channels
	firstID               int64            // is added to the ids of the port
	atEnd                 *commands.Spec   // nil = the service has no command for the end of a connection
	enclosing             []*commands.Spec // see server.AroundTransaction
}

var _ clientport.Protocol = (*Protocol)(nil)

// New makes the protocol for a server whose first group has its machine.
func New(b *backend.Backend, hub *pubsub.Hub, layout *databases.Keeper) *Protocol {
	timeout := clientport.ShortTimeout(&b.Config.Limits) // never longer: client libraries give up soon after it
	builtins := newBuiltinTable()
	builtins.addSubscribe(b.Commands)
	if layout != nil {
		builtins.addPart()
	}
	p := &Protocol{backend: b, pubsub: hub, layout: layout, builtins: builtins, timeout: deadline.Between(timeout-timeout/16, timeout),
		atEnd: b.Commands.AtEnd(), waiters: blocking.New(b.Watches, b.ElectionTimeout())}
	p.readAhead.Store(2 * b.Config.Limits.InflightBytes) // one client gets half
	for _, name := range slices.Sorted(maps.Keys(b.Commands)) {
		if spec := b.Commands[name]; spec.Encloses != nil {
			p.enclosing = append(p.enclosing, spec)
		}
	}
	if hub.HasChannels() {
		builtins.addPubSub()
		p.publish, p.shardPublish = b.Commands["publish"], b.Commands["spublish"]
	}
	if hub.HasChanges() {
		p.firstID = int64((b.Config.Node.ID-1)%idNodes) * idsPerNode
	}
	return p
}

// Serve answers a client until it leaves, breaks the protocol, or the server stops.
func (p *Protocol) Serve(client clientport.Client) {
	client.ID += p.firstID
	p.newConn(client).serve()
}
