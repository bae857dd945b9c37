// Package client is the Go client of a Connect cluster.
//
// # Usage
//
// [Open] a [Client] with the client address of at least one member, and share it between goroutines. It discovers the
// leader, keeps one connection to each node that it uses, and pipelines concurrent requests. Pass it to the commands
// that a typed service declares:
//
//	c, err := client.Open(client.Options{Addresses: []string{"127.0.0.1:7001"}})
//	…
//	defer c.Close()
//	hold, err := seats.Holder.Call(ctx, c, "1A")
//	for hold, err := range seats.Holder.Watch(ctx, c, "1A") { … }
//
// For a service that defines its own Redis commands (a RESP service), encode a request with [Command], send it with
// [Client.Write] or [Client.Read], and decode the response with [Result.Value]. The methods of Client use Raft group 1;
// [Client.Group] selects another.
//
// To call a state machine that server.New serves, pass the client to [For].
//
// # Errors and retries
//
// A write has one of three outcomes:
//
//   - Applied: the error is nil, or was returned by the service's command.
//   - Unknown: the error matches [ErrUnknown]. The write may have been applied, or may be applied later.
//   - Not applied: any other error.
//
// A request that was certainly not applied is retried until its context is done, on another node if that helps.
// [Group.Call] and [Group.Start] also retry a write after a broken connection or a leader failure. They use sessions,
// so the write is still applied only once. [Group.Write] uses no session and returns ErrUnknown in those cases, because
// only the caller knows whether a retry is safe. Retries have no particular order, so during an overload some calls can
// time out while later ones succeed.
//
// Opening a session costs a round trip, on the first write and after an idle minute. A busy client opens up to eight.
// Reads, watches and writes in a session move to another node when the leader is replaced, or when their follower has been
// silent for half a second. With a password, that takes longer if the next node has not checked it before.
//
// # Types
//
// Fields are sent by position, so import the service's types instead of copying them. If a field of the arguments or the
// response has another position in the service's type, the call fails with [ErrRefused] before the command runs. Fields are
// matched by name, in any case, so renamed and appended fields keep working. The check misses a copy whose fields all have
// other names, and types whose description exceeds 64 KiB.
//
// # Read consistency
//
// Reads are [Linearizable] by default. [Group.At] and [Group.Read] accept cheaper levels: [Lease] relies on clock
// rates, [AtLeast] gives read-your-writes on any node, and [Stale] gives bounded staleness.
package client
