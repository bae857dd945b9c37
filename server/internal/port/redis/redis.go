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
	layout   *databases.Manager // nil unless SELECT chooses both databases and groups
	builtins builtinTable
	timeout  *deadline.Shared // applies to each batch of commands
	waiters  *blocking.Scheduler
	clients  clientRegistry
	// readAhead is the budget for long pipelines. It is separate from the budget for large commands, so that a client that never
	// reads cannot exhaust that one.
	readAhead atomic.Int64

	publish, shardPublish *commands.Spec   // nil if the service lacks the command or does not publish
	firstID               int64            // offset for client IDs; see idsPerNode
	onDisconnect          *commands.Spec   // see server.OnDisconnect; may be nil
	enclosing             []*commands.Spec // see server.AroundTransaction
}

// New returns the Redis protocol for a server. The state machine of group 1 must already exist.
func New(b *backend.Backend, hub *pubsub.Hub, layout *databases.Manager) *Protocol {
	timeout := b.ShortTimeout // an upper bound, because client libraries time out soon after
	builtins := newBuiltinTable()
	builtins.addSubscribe(b.Commands)
	builtins.addAwait(b.Commands)
	if layout != nil {
		builtins.addPartDB()
	}
	p := &Protocol{backend: b, pubsub: hub, layout: layout, builtins: builtins, timeout: deadline.Between(timeout-timeout/16, timeout),
		onDisconnect: b.Commands.DisconnectHook(), waiters: blocking.New(b.Watches, b.ElectionTimeout())}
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

// Serve handles a client until it disconnects or violates the protocol, or the server stops.
func (p *Protocol) Serve(client clientport.Client) {
	client.ID += p.firstID
	p.newConn(client).serve()
}
