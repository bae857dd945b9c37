package server

import (
	"fmt"
	"strings"

	"github.com/connectraft/connect/internal/protocol/resp"
)

// builtin is a command that every server answers itself, whatever its service. A command of the service with the same
// name takes its place.
type builtin struct {
	CommandSpec
	// answer appends the reply. The number of words is right.
	answer func(c *respConn, dst []byte, words [][]byte) []byte
	// alone says that the command cannot be a part of a transaction.
	alone bool
}

// builtins returns the commands by their names.
func builtins() map[string]*builtin {
	all := []builtin{
		{Read("ping", -1).Doc("[message]", "Answers with PONG, or with the message."), ping, false},
		{Read("echo", 2).Doc("message", "Answers with the message."), echo, false},
		{Read("select", 2).Doc("index", "Chooses the group or the database of what follows."), selectGroup, false},
		{Read("hello", -1).Doc("[protover [AUTH username password] [SETNAME name]]",
			"Chooses the version of the protocol."), hello, true},
		{Read("auth", -2).Doc("[username] password", "Authenticates the connection."), auth, true},
		{Read("client", -2).Doc("subcommand [argument ...]", "Tells and sets facts of the connection."), client, false},
		{Read("reset", 1).Doc("", "Forgets everything that the connection has set."), reset, true},
		{Read("quit", -1).Doc("", "Closes the connection."), quit, true},
		{Read("command", -1).Doc("[subcommand [argument ...]]", "Tells which commands there are."), command, false},
		{Read("config", -2).Doc("GET parameter [parameter ...]", "Tells the configuration."), configure, false},
		{Read("info", -1).Doc("[section ...]", "Tells about the server."), info, false},
		{Read("multi", 1).Doc("", "Begins a transaction."), multi, true},
		{Read("exec", 1).Doc("", "Applies the commands of a transaction together."), exec, true},
		{Read("discard", 1).Doc("", "Ends a transaction without applying it."), discard, true},
		{Read("watch", -2).Doc("key [key ...]", "Lets EXEC apply nothing if one of the keys has changed."), watch, true},
		{Read("unwatch", 1).Doc("", "Forgets the watched keys."), unwatch, false},
		{Read("cluster", -2).Doc("subcommand [argument ...]", "Is refused: any node takes any command."), noCluster, false},
		{Read("readonly", 1).Doc("", "Is refused, like CLUSTER."), noCluster, false},
		{Read("readwrite", 1).Doc("", "Is refused, like CLUSTER."), noCluster, false},
	}
	table := make(map[string]*builtin, len(all))
	for i := range all {
		table[all[i].name] = &all[i]
	}
	return table
}

// builtin returns a command that the server answers itself, or nil. Names are in any case.
func (s *Server) builtin(name []byte) *builtin {
	var buffer [16]byte
	return s.builtins[string(appendLower(buffer[:0], name))]
}

// other answers what the service did not declare.
func (c *respConn) other(words [][]byte) {
	c.release() // before anything is set that the replies go by
	b := c.server.builtin(words[0])
	switch {
	case b == nil:
		c.unknown(words)
	case !b.accepts(len(words)):
		c.refuse(wrongArity(b.name))
	default:
		c.server.metrics.builtin.Inc()
		c.reply(b.answer(c, nil, words))
	}
}

func (c *respConn) unknown(words [][]byte) {
	// A web page can make a browser send a request here whose body holds commands. No client of
	// ours begins so, hence such a connection is closed before the body is reached.
	if name := strings.ToLower(string(words[0])); name == "post" || name == "host:" {
		c.closing = true
	}
	c.refuse(unknownCommand(words[0], words[1:]))
}

func ping(c *respConn, dst []byte, words [][]byte) []byte {
	switch len(words) {
	case 1:
		return resp.AppendSimple(dst, "PONG")
	case 2:
		return resp.AppendBulk(dst, words[1])
	}
	return resp.AppendError(dst, wrongArity("ping"))
}

func echo(_ *respConn, dst []byte, words [][]byte) []byte { return resp.AppendBulk(dst, words[1]) }

func quit(c *respConn, dst []byte, _ [][]byte) []byte {
	c.closing = true
	return resp.AppendOK(dst)
}

// noCluster answers in the words of Redis, by which clients know that they need not look for the node of a key.
func noCluster(_ *respConn, dst []byte, _ [][]byte) []byte {
	return resp.AppendError(dst, "ERR This instance has cluster support disabled")
}

// unknownSubcommand says that a command is not there in this form.
func unknownSubcommand(dst []byte, words [][]byte) []byte {
	return resp.AppendError(dst, fmt.Sprintf("ERR unknown subcommand '%.*s'", echoBytes, words[1]))
}

// is reports whether a word is a keyword, in any case.
func is(word []byte, keyword string) bool { return strings.EqualFold(string(word), keyword) }
