// Package node runs the Raft groups of one process. It drives etcd-raft, and manages the WAL, snapshots, peer
// connections and state machines. It has no client port, admin port or configuration file: most programs use package
// server, which adds those.
//
// # Usage
//
//  1. [Open] the node with a data directory of its own, on a disk that honours fsync. To bootstrap a cluster, give all
//     initial members the same [Options.Members]. Set [Options.Join] on nodes that are added later.
//  2. Start group 1 with [Node.StartGroup] and a deterministic state machine; see package statemachine. Then call
//     [Group.WaitReady].
//  3. Write with [Group.Propose] and read with [Group.Read], on any node. [Group.Go] and [Group.GoRead] are their
//     asynchronous forms; call [Call.Wait] once for each.
//  4. Check [AdviceOf] before retrying a write: after an [Unknown] outcome it may have been applied. A [Session]
//     retries safely.
//  5. Stop the process when [Node.Done] is closed: the node has failed, and a restart is safe. For a graceful shutdown,
//     call [Node.Drain] and then [Node.Close].
//
// [Group.ChangeMembership] and [Group.TransferLeadership] reconfigure a group. [Group.Ready], [Group.Status] and
// [Node.Subscribe] monitor it. [Group.WithLeadership] restricts writes and membership changes to the current leader,
// and [Group.IsLeader] selects the node for background work. Package [github.com/connectraft/connect/node/backup] backs up,
// restores and imports a cluster.
//
// # Guarantees
//
// An acknowledged command is on the disks of a quorum, and is applied exactly once on every node, in the same order. A
// node that crashes at any moment recovers from its own WAL. If an fsync fails, the node stops and acknowledges nothing
// more.
//
// A [Linearizable] read reflects every command that any node acknowledged before the read began. So does a [Lease]
// read, provided that the members' clock rates differ by at most 10%. A [Stale] read reflects every command that was
// acknowledged at least the given age ago. As a special case, Stale(0) sets no limit on the age.
//
// # Multiple groups
//
// [Node.CreateGroup] and [Node.RemoveGroup] manage further groups, on any node and while the cluster runs. The log of
// group 1 records which groups exist, and each node runs them with state machines from [Options.Machines]. The groups
// share the WAL, the connections and a few event loops. An idle group sends no messages of its own and uses almost no
// CPU.
//
// Each group has its own membership, so repeat a membership change for all groups. A node joins group 1 first, and
// leaves it last.
//
// # Disk loss
//
// If a node loses its disk, restart it with an empty data directory, never with an older copy. A node whose WAL is
// missing or truncated may have lost votes and acknowledged entries. If the other members have a quorum, the node
// starts a new WAL and, after [Options.ReplaceAfter], rejoins under the same member ID, initially as a learner.
// Until then, [Group.Ready] returns an error that wraps [ErrRejoining].
//
// # The write path
//
// [Group.Go] admits a command and queues it. The group's event loop packs all queued commands into one Raft entry, and
// passes the parts of raft's Ready to three stages, none of which blocks the loop: messages to the transport, entries
// to the log writer, and committed entries to the apply queue. The log writer makes the entries of all groups durable
// with one write and one fsync; only then are acknowledgements sent. The apply stage runs the state machine and
// completes the call.
package node
