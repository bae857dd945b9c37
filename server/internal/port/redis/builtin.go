package redis

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/server/internal/commands"
)

// builtin is a command implemented by the server. A service command with the same name overrides it.
type builtin struct {
	commands.Spec
	// handle appends the reply. The caller has checked the arity.
	handle           func(c *connection, dst []byte, argv [][]byte) []byte
	notInTransaction bool
}

type builtinTable map[string]*builtin

func newBuiltinTable() builtinTable {
	all := []builtin{
		{declare("ping", -1, "[message]", "Returns PONG, or the message if one is given."), handlePing, false},
		{declare("echo", 2, "message", "Returns the message."), handleEcho, false},
		{declare("select", 2, "index", "Selects the group or database for subsequent commands."), handleSelect, false},
		{declare("hello", -1, "[protover [AUTH username password] [SETNAME name]]",
			"Selects the protocol version."), handleHello, true},
		{declare("auth", -2, "[username] password", "Authenticates the connection."), handleAuth, true},
		{declare("client", -2, "subcommand [argument ...]", "Inspects and configures client connections."), handleClient, false},
		{declare("reset", 1, "", "Resets the connection to its initial state."), handleReset, true},
		{declare("quit", -1, "", "Closes the connection."), handleQuit, true},
		{declare("command", -1, "[subcommand [argument ...]]", "Lists the available commands."), handleCommand, false},
		{declare("config", -2, "GET parameter [parameter ...]", "Returns configuration parameters."), handleConfig, false},
		{declare("info", -1, "[section ...]", "Returns server information."), handleInfo, false},
		{declare("wait", 3, "numreplicas timeout", "Returns how many replicas are guaranteed to have all earlier writes."),
			handleWait, false},
		{declare("multi", 1, "", "Opens a transaction."), multi, true},
		{declare("exec", 1, "", "Applies the commands of a transaction atomically."), exec, true},
		{declare("discard", 1, "", "Aborts the open transaction."), discard, true},
		{declare("watch", -2, "key [key ...]", "Aborts the next EXEC if any of the keys changes."), watchCommand, true},
		{declare("unwatch", 1, "", "Stops watching all keys."), unwatch, false},
		{declare("cluster", -2, "subcommand [argument ...]", "Shows the members as one shard with all slots."), handleCluster, false},
		{declare("readonly", 1, "", "Has no effect: every node accepts all commands."), handleReadMode, false},
		{declare("readwrite", 1, "", "Has no effect, like READONLY."), handleReadMode, false},
		{declare("sentinel", -2, "subcommand [name]", "Reports this node as the master, and the other nodes as sentinels."),
			handleSentinel, false},
		{declare("role", 1, "", "Always returns master, because every node accepts writes."), handleRole, false},
	}
	table := make(builtinTable, len(all))
	for i := range all {
		table[all[i].Name] = &all[i]
	}
	return table
}

// declare describes a builtin command as COMMAND shows it.
func declare(name string, arity int, syntax, summary string) commands.Spec {
	return commands.Spec{Name: name, Arity: arity, Kind: commands.Read, Doc: commands.Doc{Syntax: syntax, Summary: summary}}
}

// find looks up a builtin case-insensitively, and returns nil if there is none.
func (t builtinTable) find(name []byte) *builtin {
	var buffer [16]byte
	return t[string(commands.AppendLower(buffer[:0], name))]
}

// handleBuiltin handles a command that the service does not declare.
func (c *connection) handleBuiltin(argv [][]byte) {
	c.pipeline.startBuffered() // the builtin may change a setting that buffered commands depend on
	b := c.builtins.find(argv[0])
	switch {
	case b == nil:
		c.pipeline.refuse(commands.Unknown(argv[0], argv[1:]))
	case !b.Accepts(len(argv)):
		c.pipeline.refuse(commands.WrongArity(b.Name))
	default:
		if strings.HasSuffix(b.Name, "subscribe") || b.Name == "pubsub" {
			c.pipeline.awaitReplies() // an earlier command may publish, and blocking here must not delay its timeout
		}
		c.backend.Metrics.Builtin.Inc()
		c.lastCommand = &b.Spec
		c.pipeline.reply(b.handle(c, nil, argv))
	}
}

func handlePing(c *connection, dst []byte, argv [][]byte) []byte {
	if c.isInSubscribedMode() && len(argv) <= 2 {
		return appendBulks(dst, [][]byte{[]byte("pong"), bytes.Join(argv[1:], nil)})
	}
	switch len(argv) {
	case 1:
		return resp.AppendSimple(dst, "PONG")
	case 2:
		return resp.AppendBulk(dst, argv[1])
	}
	return resp.AppendError(dst, commands.WrongArity("ping"))
}

func handleEcho(_ *connection, dst []byte, argv [][]byte) []byte {
	return resp.AppendBulk(dst, argv[1])
}

func handleQuit(c *connection, dst []byte, _ [][]byte) []byte {
	c.closing = true
	return resp.AppendOK(dst)
}

// unknownSubcommand appends the error for an unknown subcommand or invalid arguments.
func unknownSubcommand(dst []byte, argv [][]byte) []byte {
	return resp.AppendError(dst, fmt.Sprintf("ERR unknown subcommand '%.*s'", commands.EchoBytes, argv[1]))
}

func is(arg []byte, keyword string) bool { return strings.EqualFold(string(arg), keyword) }
