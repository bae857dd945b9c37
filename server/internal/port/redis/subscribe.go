package redis

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/auth"
)

// In a typed service, SUBSCRIBE starts a watch: the channel name is a read command with its arguments, and the messages are that
// read's responses. This file implements the commands, and push.go sends the messages.

// subscriptions holds a connection's channels. It is open exactly while there are any. byTag omits those whose watch has failed.
type subscriptions struct {
	byName  map[string]*channel
	byTag   map[uint64]*channel
	lastTag uint64
	roles   auth.RoleSnapshot
	// unstarted holds the channels added in the current batch. Their watches start after the batch, so that the first responses
	// reflect earlier pipelined writes.
	unstarted []*channel

	pushState
}

type channel struct {
	name        string
	tag         uint64 // identifies the watch
	group       *node.Group
	declaration *typed.Declaration
	query       []byte // nil once the watch has started
	sent        string // digest of the last response sent
}

// addSubscribe registers the watch commands if the service is typed and does not declare SUBSCRIBE.
func (t builtinTable) addSubscribe(service commands.Table) {
	if !service.AreTyped() || service["subscribe"] != nil {
		return
	}
	for _, b := range []builtin{
		{Spec: declare("subscribe", -2, "read [read ...]", "Subscribes to read commands: sends each result immediately and whenever it changes."),
			handle: handleSubscribe},
		{Spec: declare("unsubscribe", -1, "[read ...]", "Stops watching the given reads, or all reads if none is given."),
			handle: handleUnsubscribe},
		{Spec: declare("punsubscribe", -1, "[pattern ...]", "Has no effect: this service does not support patterns."),
			handle: handlePUnsubscribe},
		{Spec: declare("sunsubscribe", -1, "[channel ...]", "Has no effect: this service does not support shard channels."),
			handle: handleSUnsubscribe},
	} {
		t[b.Name] = &b
	}
}

// count returns the number of channels.
func (s *subscriptions) count() int { return len(s.byName) }

// dependOnUser reports whether any watched read has the user as an argument.
func (s *subscriptions) dependOnUser() bool {
	for _, ch := range s.byName {
		if ch.declaration.HasUser() {
			return true
		}
	}
	return false
}

// isInSubscribedMode reports whether a RESP2 client has subscriptions. RESP3 has a distinct push type and needs no such mode.
func (c *connection) isInSubscribedMode() bool {
	return c.client.version == resp.V2 && (c.subscriptions.isOpen() || c.listener.count() > 0)
}

// handleInSubscribedMode runs the commands that Redis allows in subscribed mode, and rejects the rest.
func (c *connection) handleInSubscribedMode(argv [][]byte) {
	spec := c.backend.Commands.Find(argv)
	if b := c.builtins.find(argv[0]); b != nil {
		switch spec = &b.Spec; b.Name {
		case "subscribe", "psubscribe", "ssubscribe", "unsubscribe", "punsubscribe", "sunsubscribe", "ping", "quit", "reset":
			c.handleBuiltin(argv)
			return
		}
	}
	if spec == nil {
		c.pipeline.refuse(commands.Unknown(argv[0], argv[1:]))
		return
	}
	c.pipeline.refuse(fmt.Sprintf("ERR Can't execute '%s': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed "+
		"in this context", spec.Name))
}

// handleSubscribe subscribes to all given channels or none.
func handleSubscribe(c *connection, dst []byte, argv [][]byte) []byte {
	channels := make([]*channel, len(argv)-1)
	for i, name := range argv[1:] {
		var err error
		if channels[i], err = c.parseChannel(name); err != nil {
			return resp.AppendError(dst, fmt.Sprintf("%v (channel '%.*s'); nothing was subscribed", err, commands.EchoBytes, name))
		}
	}
	for _, ch := range channels {
		if c.subscriptions.byName[ch.name] == nil {
			c.subscriptions.addChannel(ch)
		}
		dst = c.client.appendConfirmation(dst, "subscribe", ch.name, c.subscriptions.count())
	}
	return dst
}

// parseChannel parses a channel name as a read command with arguments. The error is in RESP form.
func (c *connection) parseChannel(name []byte) (*channel, error) {
	argv, err := resp.SplitLine(name)
	if err != nil {
		return nil, fmt.Errorf("ERR %w", err)
	}
	if len(argv) == 0 {
		return nil, errors.New("ERR the channel name must be a read command and its arguments")
	}
	spec := c.backend.Commands.Find(argv)
	switch {
	case spec == nil:
		return nil, fmt.Errorf("ERR unknown read '%.*s': the channel name must be a read command and its arguments, quoted as one string",
			commands.EchoBytes, argv[0])
	case spec.Kind != commands.Read:
		return nil, fmt.Errorf("ERR '%s' is a write: only a read can be watched", spec.Name)
	}
	r, err := c.admit(spec, argv)
	if err != nil {
		return nil, err
	}
	ch := &channel{name: string(name), declaration: spec.Declaration, query: r.Command, group: r.Group}
	if old := c.subscriptions.byName[ch.name]; old != nil && old.group != ch.group {
		return nil, fmt.Errorf("ERR this connection is already watching the read in group %d", old.group.ID())
	}
	return ch, nil
}

func (s *subscriptions) addChannel(ch *channel) {
	if !s.isOpen() {
		s.open()
		s.byName, s.byTag = map[string]*channel{}, map[uint64]*channel{}
	}
	s.roles.Record(ch.declaration, &s.client.grant)
	s.lastTag++
	ch.tag = s.lastTag
	s.byName[ch.name], s.byTag[ch.tag], s.unstarted = ch, ch, append(s.unstarted, ch)
}

// handleUnsubscribe also confirms channels that were not subscribed, like Redis.
func handleUnsubscribe(c *connection, dst []byte, argv [][]byte) []byte {
	var names []string
	for _, name := range argv[1:] {
		names = append(names, string(name))
	}
	if len(names) == 0 && !c.subscriptions.isOpen() {
		return c.client.appendNoChange(dst, "unsubscribe", nil, 0)
	}
	if len(names) == 0 {
		names = slices.Sorted(maps.Keys(c.subscriptions.byName))
	}
	for _, name := range names {
		if ch := c.subscriptions.byName[name]; ch != nil {
			c.subscriptions.removeChannel(ch)
		}
		dst = c.client.appendConfirmation(dst, "unsubscribe", name, c.subscriptions.count())
	}
	return dst
}

func (s *subscriptions) removeChannel(ch *channel) {
	s.watches.Cancel(ch.tag)
	delete(s.byName, ch.name)
	delete(s.byTag, ch.tag)
	if s.count() == 0 {
		s.close()
	}
}

func (s *subscriptions) close() {
	if s.isOpen() {
		s.watches.Close()
		*s = subscriptions{pushState: pushState{link: s.link}}
	}
}

// handlePUnsubscribe is a no-op for libraries that send PUNSUBSCRIBE before closing. Redis counts channels and patterns together.
func handlePUnsubscribe(c *connection, dst []byte, argv [][]byte) []byte {
	return c.client.appendNoChange(dst, "punsubscribe", argv[1:], c.subscriptions.count())
}

// handleSUnsubscribe is the same for SUNSUBSCRIBE. Redis counts shard channels separately.
func handleSUnsubscribe(c *connection, dst []byte, argv [][]byte) []byte {
	return c.client.appendNoChange(dst, "sunsubscribe", argv[1:], 0)
}

// appendNoChange confirms an unsubscribe that had no effect, once per name, or once with a null name if there are none.
func (c *clientState) appendNoChange(dst []byte, command string, names [][]byte, count int) []byte {
	if len(names) == 0 {
		return resp.AppendInt(c.version.AppendNull(c.appendPushHead(dst, command)), int64(count))
	}
	for _, name := range names {
		dst = c.appendConfirmation(dst, command, string(name), count)
	}
	return dst
}

func (c *clientState) appendConfirmation(dst []byte, command, name string, count int) []byte {
	return resp.AppendInt(resp.AppendBulk(c.appendPushHead(dst, command), name), int64(count))
}

// appendPushHead appends the header of a confirmation or message. The caller must append two more values.
func (c *clientState) appendPushHead(dst []byte, kind string) []byte {
	return resp.AppendBulk(c.appendPush(dst, 3), kind)
}

func (c *clientState) appendPush(dst []byte, values int) []byte {
	if c.version == resp.V3 {
		return resp.AppendPush(dst, values)
	}
	return resp.AppendArray(dst, values)
}
