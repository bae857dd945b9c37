package redis

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/port/redis/pubsub"
)

// clientRegistry holds this node's Redis clients, for CLIENT LIST, KILL and UNBLOCK.
type clientRegistry struct {
	blocked atomic.Int64 // number of blocked clients
	byID    sync.Map     // holds each *clientEntry by its id
}

// clientEntry is the part of a connection that other goroutines may access. The connection updates it after each batch.
type clientEntry struct {
	id   int64
	conn net.Conn

	mu      sync.Mutex
	info    clientInfo
	unblock chan error // non-nil while blocked; receives an error, or nil to simulate a timeout
}

// clientInfo holds the fields shown by CLIENT LIST.
type clientInfo struct {
	name, user                        string
	command                           *commands.Spec // last command, or nil
	library                           [2]string
	connectedAt, active               time.Time
	database                          uint64
	version                           resp.Version
	channels, patterns, shardChannels int
	queued, watched                   int // queued is -1 outside of a transaction
	isBlocked                         bool
}

func (r *clientRegistry) add(l *clientEntry) { r.byID.Store(l.id, l) }

func (r *clientRegistry) remove(l *clientEntry) { r.byID.Delete(l.id) }

func (r *clientRegistry) find(id int64) *clientEntry {
	found, _ := r.byID.Load(id)
	l, _ := found.(*clientEntry)
	return l
}

// all returns the clients, the oldest first.
func (r *clientRegistry) all() (all []*clientEntry) {
	for _, l := range r.byID.Range {
		all = append(all, l.(*clientEntry))
	}
	slices.SortFunc(all, func(a, b *clientEntry) int { return cmp.Compare(a.id, b.id) })
	return all
}

// publishInfo makes the connection's current state visible to other clients.
func (c *connection) publishInfo() {
	info := clientInfo{name: c.client.name, user: c.client.grant.User(), command: c.lastCommand, library: c.client.library,
		connectedAt: c.client.connectedAt, active: time.Now(), database: c.client.database, version: c.client.version,
		channels: c.subscriptions.count() + c.listener.countOf(pubsub.Channel), patterns: c.listener.countOf(pubsub.Pattern),
		shardChannels: c.listener.countOf(pubsub.Shard), queued: -1, watched: c.transaction.watched}
	if c.transaction.isOpen {
		info.queued = len(c.transaction.parts)
	}
	c.listing.mu.Lock()
	c.listing.info = info
	c.listing.mu.Unlock()
}

// markBlocked marks a client as blocked until markUnblocked. CLIENT UNBLOCK sends to the returned channel.
func (r *clientRegistry) markBlocked(l *clientEntry) <-chan error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.unblock == nil {
		l.unblock = make(chan error, 1)
		r.blocked.Add(1)
	}
	return l.unblock
}

func (r *clientRegistry) markUnblocked(l *clientEntry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.unblock != nil {
		l.unblock = nil
		r.blocked.Add(-1)
	}
}

// tryUnblock interrupts the client's blocked command, and reports whether there was one. An attempt in flight completes first.
func (l *clientEntry) tryUnblock(err error) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	select {
	case l.unblock <- err:
		return true
	default:
		return false
	}
}

func (l *clientEntry) read() clientInfo {
	l.mu.Lock()
	defer l.mu.Unlock()
	info := l.info
	info.isBlocked = l.unblock != nil
	return info
}

// line formats a line of CLIENT LIST. The buffer sizes are always 0, but redis-py requires the fields.
func (l *clientEntry) line() string {
	f, command := l.read(), "NULL"
	if f.command != nil {
		command = f.command.RedisName()
	}
	return fmt.Sprintf("id=%d addr=%v laddr=%v name=%s age=%d idle=%d flags=%s db=%d sub=%d psub=%d ssub=%d multi=%d watch=%d "+
		"qbuf=0 qbuf-free=0 argv-mem=0 obl=0 oll=0 omem=0 tot-mem=0 cmd=%s user=%s lib-name=%s lib-ver=%s resp=%d\n",
		l.id, l.conn.RemoteAddr(), l.conn.LocalAddr(), f.name, int(time.Since(f.connectedAt).Seconds()), int(time.Since(f.active).Seconds()),
		f.flags(), f.database, f.channels, f.patterns, f.shardChannels, f.queued, f.watched, command,
		cmp.Or(f.user, defaultUser), f.library[0], f.library[1], f.version)
}

func (f *clientInfo) isSubscriber() bool { return f.channels+f.patterns+f.shardChannels > 0 }

func (f *clientInfo) flags() (flags string) {
	if f.isSubscriber() {
		flags += "P"
	}
	if f.queued >= 0 {
		flags += "x"
	}
	if f.isBlocked {
		flags += "b"
	}
	return cmp.Or(flags, "N")
}
