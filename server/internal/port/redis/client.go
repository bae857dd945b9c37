package redis

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/backend"
)

// redisVersion is the Redis release whose protocol, replies and error texts the server implements. Clients use it for feature
// detection, so a higher version would make them send unsupported commands.
const redisVersion = "7.0.15"

// clientState holds the settings of a connection.
type clientState struct {
	id          int64
	connectedAt time.Time
	version     resp.Version
	group       *node.Group // selected group
	database    uint64      // selected database, if the service has databases
	name        string
	library     [2]string // name and version
	caching     caching
	state       string // see server.Connection
	grant       access.Grant

	sentHello bool // see mayBeProbing
}

func newClientState(b *backend.Backend, id int64) clientState {
	return clientState{id: id, connectedAt: time.Now(), version: resp.V2, group: b.DefaultGroup}
}

// isInitial reports whether the settings are equivalent to those of a new connection.
func (c *clientState) isInitial(b *backend.Backend) bool {
	return c.version == resp.V2 && c.group == b.DefaultGroup && c.database == 0 && c.name == "" && c.state == "" &&
		c.caching == notCaching && c.grant.User() == ""
}

const badName = "ERR Client names cannot contain spaces, newlines or special characters."

// handleSelect selects the group for subsequent commands, or the database if the service has databases. Both 0, which client
// libraries send, and 1 select group 1. In-flight calls complete first, to preserve command order across groups.
func handleSelect(c *connection, dst []byte, argv [][]byte) []byte {
	group, database, err := c.selector.parseSelect(argv[1])
	if err != "" {
		return resp.AppendError(dst, err)
	}
	if group != c.client.group {
		c.pipeline.awaitReplies()
	}
	c.client.group, c.client.database = group, database
	return resp.AppendOK(dst)
}

// handleHello negotiates the protocol version. On error, no setting changes.
func handleHello(c *connection, dst []byte, argv [][]byte) []byte {
	next, login := c.client, [][]byte(nil)
	if len(argv) > 1 {
		version, err := strconv.ParseInt(string(argv[1]), 10, 64)
		switch {
		case err != nil:
			return resp.AppendError(dst, "ERR Protocol version is not an integer or out of range")
		case version != 2 && version != 3:
			return resp.AppendError(dst, "NOPROTO unsupported protocol version")
		}
		if next.version = resp.Version(version); next.version != resp.V3 {
			next.caching = notCaching
		}
	}
	for i := 2; i < len(argv); i++ {
		switch left := len(argv) - i - 1; {
		case is(argv[i], "auth") && left >= 2:
			login = argv[i+1 : i+3]
			i += 2
		case is(argv[i], "setname") && left >= 1:
			if !isClientName(argv[i+1]) {
				return resp.AppendError(dst, badName)
			}
			next.name = string(argv[i+1])
			i++
		default:
			return resp.AppendError(dst, fmt.Sprintf("ERR Syntax error in HELLO option '%.*s'", commands.EchoBytes, argv[i]))
		}
	}
	if login != nil {
		if err := c.logIn(&next, string(login[0]), string(login[1])); err != nil {
			return resp.AppendError(dst, err.Error())
		}
	}
	if c.backend.Auth.Role(&next.grant) == access.None {
		return resp.AppendError(dst, helloNoAuth)
	}
	next.sentHello = true
	c.client = next
	return c.client.appendHello(dst)
}

// appendHello describes the server. Every node reports the role "master", because every node accepts writes.
func (c *clientState) appendHello(dst []byte) []byte {
	return commands.AppendTree(dst, c.version, fields("server", "connect", "version", redisVersion,
		"proto", int64(c.version), "id", c.id, "mode", "standalone", "role", "master", "modules", []any{}))
}

func handleReset(c *connection, dst []byte, _ [][]byte) []byte {
	c.pipeline.awaitReplies()
	c.transaction.end()
	c.subscriptions.close()
	c.listener.close()
	next := newClientState(c.backend, c.client.id)
	next.connectedAt = c.client.connectedAt
	c.client = next
	return resp.AppendSimple(dst, "RESET")
}

func isClientName(name []byte) bool {
	for _, b := range name {
		if b < '!' || '~' < b {
			return false
		}
	}
	return len(name) <= commands.EchoBytes
}

// handleClient implements CLIENT. See clientadmin.go for the subcommands that affect other connections.
func handleClient(c *connection, dst []byte, argv [][]byte) []byte {
	name := strings.ToLower(string(argv[1]))
	if c.pubsub.HasChanges() {
		if reply, ok := c.listener.handleTracking(dst, name, argv[2:]); ok {
			return reply
		}
	}
	switch args := argv[2:]; {
	case name == "id" && len(args) == 0:
		return resp.AppendInt(dst, c.client.id)
	case name == "getname" && len(args) == 0:
		if c.client.name == "" {
			return c.client.version.AppendNull(dst)
		}
		return resp.AppendBulk(dst, c.client.name)
	case name == "setname" && len(args) == 1:
		if !isClientName(args[0]) {
			return resp.AppendError(dst, badName)
		}
		c.client.name = string(args[0])
		return resp.AppendOK(dst)
	case name == "setinfo" && len(args) == 2:
		return c.client.setInfo(dst, args[0], args[1])
	case name == "info" && len(args) == 0:
		c.publishInfo()
		return c.client.version.AppendVerbatim(dst, c.listing.line())
	case name == "list":
		return c.clientList(dst, args)
	case name == "kill" && len(args) > 0:
		return c.clientKill(dst, args)
	case name == "unblock" && (len(args) == 1 || len(args) == 2):
		return c.clientUnblock(dst, args)
	case (name == "no-evict" || name == "no-touch") && len(args) == 1 && (is(args[0], "on") || is(args[0], "off")):
		return resp.AppendOK(dst) // nothing is ever evicted
	case name == "tracking" && len(args) > 0:
		return c.client.clientTracking(dst, args)
	case name == "caching" && len(args) == 1:
		return c.client.clientCaching(dst, args[0])
	}
	return unknownSubcommand(dst, argv)
}

func (c *clientState) setInfo(dst []byte, attribute, text []byte) []byte {
	i := 0
	switch {
	case is(attribute, "lib-ver"):
		i = 1
	case !is(attribute, "lib-name"):
		return resp.AppendError(dst, fmt.Sprintf("ERR Unrecognized option '%.*s'", commands.EchoBytes, attribute))
	}
	if !isClientName(text) {
		return resp.AppendError(dst, fmt.Sprintf("ERR %s cannot contain spaces, newlines or special characters.",
			strings.ToLower(string(attribute))))
	}
	c.library[i] = string(text)
	return resp.AppendOK(dst)
}
