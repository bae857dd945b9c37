// Package server runs a state machine as a replicated service. A server consists of a Raft node, a client port and an
// admin port, all described by one configuration file. A cluster can run several Raft groups. Group 1 always exists, and
// is the default for all commands.
//
// # Running a service
//
// Pass the constructor of a [statemachine.StateMachine] to [New], and the result to [Main]:
//
//	func main() { server.Main(server.New(NewTally)) }
//
// To give each command its own types, or to use shards, declare commands with package statemachine, and pass them to [Typed]:
//
//	func main() { server.Main(server.Typed(seats.New, seats.Reserve, seats.Holder)) }
//
// Main parses the flags, loads the cluster file (see package config) and serves until it gets a signal. Run the same
// binary on every node, each with its own -id and -data. example/tally and example/seats are complete services. To keep the
// Maps of a typed service on disk, set state.storage = "disk" in the cluster file.
//
// # Embedding
//
// To run a node inside a larger program, call [Open] or [OpenWith] in place of Main, then [Server.WaitReady], and
// finally [Server.Close]. The program can call and watch commands through the [Server], without a client:
//
//	hold, err := seats.Holder.Call(ctx, s, "1A")
//
// See docs/embedding.md. A typed service needs nothing else from this package.
//
// # RESP services
//
// A RESP service defines its own Redis commands, whose arguments are strings. Declare them with [Write] and [Read],
// implement a state machine that takes a [Command], and pass both to [RESP]. The rest of the package supports such
// services:
//
//   - response types, such as [Simple], [Map] and [Set];
//   - blocking commands: [CommandSpec.Waits] and [WouldBlock];
//   - per-connection state: [Connection], [Caller] and [OnDisconnect];
//   - Pub/Sub and client-side caching: [Publisher] and [Invalidator];
//   - several Raft groups or databases: [RESPGroups] and [RESPDatabases].
//
// # Clients
//
// Any node accepts any command; followers forward writes to the leader. The client port detects the protocol from the
// first byte of a connection: the binary protocol of package client (docs/internals/protocol.md), or RESP, including
// inline commands (docs/redis.md). RESP reads are linearizable; package client also has weaker consistency levels, and
// sessions. If the member has an HTTP address, it also serves typed commands as JSON (docs/clients.md). Clients can
// watch reads (docs/watches.md).
//
// # Errors
//
// The first word of a RESP error states the outcome of the command:
//
//	ERR          invalid command, or an error of the service
//	CLUSTERDOWN  not applied: no leader within the request timeout, or this node is rebuilding its state
//	NOTLEADER    not applied: this node is not the leader; the error names the leader
//	OVERLOADED   not applied: too many commands in flight, or too many large ones arriving; retry later
//	QUEUETIMEOUT not applied: timed out behind earlier commands, such as one slow command; retry later
//	TOOLARGE     not applied: larger than limits.command
//	DISKFULL     not applied: the leader's disk is full; reads still work
//	MEMORYFULL   not applied: a member is near its memory limit; reads and commands that free memory still work
//	CLOSED       not applied: the node is shutting down or is not a member, or the client closed the connection
//	FAILED       not applied: the state machine failed on this node; try another node
//	NOGROUP      not applied: the group does not run on this node, or was removed
//	UPGRADING    not applied: the named member does not support the command, or one of its arguments, yet
//	NOAUTH       not applied: the client has not authenticated
//	WRONGPASS    not applied: wrong password
//	NOPERM       not applied: the user may not use the command
//	EXECABORT    not applied: a command of the transaction was rejected
//	FOLLOWLIMIT  the node has reached its count or memory limit for watches; try again later
//	UNKNOWN      a write may have been applied, or may be applied later; for a read, a timeout
//
// Use [statemachine.NewError] to define your own codes; docs/clients.md says which of the above are reserved for the server.
// After "ERR Protocol error" the server closes the connection, because it cannot find the start of the next command.
//
// # Admin port
//
// The admin port serves /healthz (liveness), /readyz (readiness for clients, or 503 with the reason), /status (JSON),
// /metrics (Prometheus) and /debug/pprof. Under /v1/ it has the API of the connect command (docs/configuration.md). It
// rejects cross-origin browser requests. docs/security.md describes passwords and certificates.
package server
