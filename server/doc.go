// Package server makes a service out of a state machine: a node of the cluster, a listener for
// clients and one for operators, all described by one configuration file.
//
// The shortest program is a service and a call of [Main]; example/seats shows it whole. [Typed] makes a service of
// typed commands, [RESP] one of words. A program that has more to do than to serve uses [Open], and calls commands with
// the [Server] itself; docs/embedding.md has the rest.
//
// # Clients
//
// The client port speaks two protocols. A connection whose first byte is that of package client's
// binary protocol (docs/internals/protocol.md) speaks it; every other one speaks RESP, the protocol of
// Redis, with arrays or with plain lines of text. Any node takes any command; a follower forwards
// to the leader.
//
// docs/redis.md is the manual for clients of Redis: both versions of the protocol, transactions, and what every server
// answers besides the commands of its service. RESP reads are linearizable; package client has other levels, and
// sessions.
//
// With an address for it in the configuration, typed commands also come as JSON over HTTP: docs/clients.md.
//
// A client can follow a read: it gets the answer now, and again each time the answer changes. docs/follow.md is the manual,
// and [Server.Stream] serves the same process.
//
// # Errors
//
// The first word of a RESP error tells what became of the command:
//
//	ERR          refused, or the service's own answer
//	CLUSTERDOWN  not applied: no leader until the request timeout ended
//	NOTLEADER    not applied: the node that was asked as the leader is not; names the leader
//	OVERLOADED   not applied: too many commands in flight, or too many large ones arriving; try again later
//	QUEUETIMEOUT not applied: it timed out behind earlier commands, such as one slow command; try again later
//	TOOLARGE     not applied: larger than limits.command
//	DISKFULL     not applied: no room on the leader's disk; reads go on
//	MEMORYFULL   not applied: a member is near its memory limit; reads and commands that free memory still work
//	CLOSED       not applied: the node is shutting down or is no member, or the client has closed its side
//	FAILED       not applied: the service stopped on this node; ask another
//	NOGROUP      not applied: the group does not run on this node, or was removed
//	UPGRADING    not applied: the program of some member does not know the command, or an argument of it,
//	             yet; it is named
//	NOAUTH       not applied: the client has not authenticated
//	WRONGPASS    not applied: the password is not that of the user
//	NOPERM       not applied: the user may not use the command
//	EXECABORT    not applied: a command of the transaction was refused
//	FOLLOWLIMIT  the node has no room for another subscriber, or for its answer; ask another
//	UNKNOWN      a write may have been applied, or may yet be; a read was not answered in time
//
// Of these a service can answer only with ERR; a service of words also with NOAUTH, WRONGPASS, NOPERM and EXECABORT.
// See [statemachine.NewError].
//
// After "ERR Protocol error" the server closes the connection: where the next command begins is
// not known.
//
// # Operators
//
// The admin listener serves /healthz (the process runs), /readyz (it serves clients in all groups, or 503
// and why not), /status (JSON), /metrics (Prometheus) and /debug/pprof, and under /v1/ what the command
// connect asks for: status, members, transfer, drain, groups and events (docs/admin-api.md).
// Requests of web pages are refused. docs/security.md describes passwords and certificates.
package server
