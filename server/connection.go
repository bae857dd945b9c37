package server

import (
	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/server/internal/commands"
)

// Connection declares a command that sets per-connection state, such as a tenant or a user. The command is not replicated.
// The change function receives the current state, initially empty, and returns the new state and the response. If it
// returns an error, the state is unchanged. Later commands on the connection, and their [CommandSpec.Check] functions, read
// the state with [Command.Connection].
//
// The function may be called concurrently. The command is available only to Redis clients. See [Write] for arity.
func Connection(
	name string, arity int, change func(state string, c Command) (next string, response any, err error),
) CommandSpec {
	s := Write(name, arity)
	s.spec.Change = new(func(state string, w commands.Request, v resp.Version) (string, []byte, error) {
		next, response, err := change(state, Command{w})
		if err != nil {
			return "", nil, err
		}
		return next, appendReply(nil, v, response), nil
	})
	return s
}

// Connection returns the state of the client's connection, as set by commands declared with [Connection].
func (c Command) Connection() string {
	_, state := c.words.ParseCaller()
	return state
}

// Caller identifies the sender of a command.
type Caller struct {
	// User is the authenticated user. It is empty if authentication is disabled, and for in-process calls.
	User string
	// Name is the name that a Redis client set with CLIENT SETNAME. It is not authenticated.
	Name string
	// Connection identifies the connection of a Redis client, and is unique across nodes and restarts. It is empty for other clients.
	Connection string
}

// WithCaller stores the sender's identity with the command; see [Command.Caller].
//
// WithCaller implies [CommandSpec.RequiresUpgrade]. Do not add it to or remove it from a command that is already deployed,
// because existing log entries would be decoded differently. Declare a new command instead, and use [CommandSpec.Extends]
// to keep the name.
func (s CommandSpec) WithCaller() CommandSpec {
	s.spec.HasCaller = true
	return s.RequiresUpgrade()
}

// Caller returns the sender of the command, if the command is declared with [CommandSpec.WithCaller] or [OnDisconnect].
func (c Command) Caller() Caller {
	caller, _ := c.words.ParseCaller()
	return Caller(caller)
}

// OnDisconnect declares a write without arguments that the node proposes when a Redis client disconnects. The write is
// proposed once for each group and database in which the client sent a [CommandSpec.WithCaller] write. [Caller.Connection]
// identifies the closed connection. Clients cannot call the command, and a service can declare at most one.
//
// Delivery is best effort. The node retries for up to limits.request_timeout, so the command may be applied twice. The
// command is lost if the node crashes or stays partitioned, and it may overtake an earlier write that failed with UNKNOWN.
// Use it only to speed up the release of resources that also have a lease.
func OnDisconnect(name string) CommandSpec {
	s := Write(name, 1).WithCaller().Frees()
	s.spec.IsDisconnectHook = true
	return s
}
