// Package node hosts the raft groups of one process: it drives etcd-raft, keeps the log, takes and
// installs snapshots, and runs the state machines.
//
// # The path of a write
//
// [Group.Go] admits a command and puts it into the group's inbox. The event loop that owns the group
// packs all waiting commands into one raft entry and collects raft's Ready. The parts of the Ready go to
// three stages, none of which blocks the loop: messages to the transport, the append to the Ready
// channel, committed entries to the apply queue. The log writer drains the Ready channel, which all
// groups share, and makes the batch durable with one write and one sync; only then are the
// acknowledgements sent. The apply stage runs the state machine and completes the command.
//
// # Many groups
//
// Every node starts group 1 with [Node.StartGroup]. Further groups are created with [Node.CreateGroup]
// and removed with [Node.RemoveGroup], on any node and while the cluster runs. The log of group 1
// records which groups exist, and each node runs them with state machines from [Options.Machines]. The
// groups share the log, the connections and a few event loops. An idle group sends no messages of its
// own and uses almost no processor time.
//
// # A lost log
//
// A node whose log is gone, or may lack its end, has forgotten its votes and acknowledgements. If a
// majority goes on without it, the node starts a new log and, after [Options.ReplaceAfter], rejoins as
// the same member, first as a learner. Meanwhile [Group.Ready] wraps [ErrRejoining]. The id that this
// package shows for the node stays the same.
//
// # Duties of the caller
//
//  1. Give each node a directory of its own, on a disk that keeps what it has synced.
//  2. Give each of the first members the same list of ids at its first start, and set [Options.Join] on
//     any later node. Start a node whose directory was lost on an empty directory, never on an older
//     copy.
//  3. Keep the state machine deterministic; see package statemachine.
//  4. Call [Call.Wait] once for each call, and ask [AdviceOf] before repeating a write: an Unknown
//     outcome may mean that the command was applied.
//  5. When [Node.Done] is closed the node cannot go on: stop the process. Restarting it is safe.
//
// # What is guaranteed
//
// An acknowledged command is on the disks of a majority and is applied exactly once on every node, in
// the same order. A Linearizable read reflects every command that any node acknowledged before the read
// began. A node that was killed at any moment recovers by itself from its own log. If a sync of the disk
// fails, the node stops for good and acknowledges nothing more.
//
// A read under a [Lease] is linearizable too, as long as the clocks of the members run at the same
// speed, within a tenth. A [Stale] read with a given age reflects every command that was acknowledged at
// least that long ago.
//
// Not guaranteed: that a command whose outcome is Unknown was not applied; that a read of the present
// state, Stale(0), is recent.
package node
