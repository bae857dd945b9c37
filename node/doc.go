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
// leaves it last. A node keeps the data of a group that has moved away from it; only RemoveGroup deletes a group's data.
//
// Never use one ID with both StartGroup and CreateGroup. If a node with such a group is down, the others create a new,
// empty one. When the node returns, its replica stops with "the leader lacks entries", and keeps its data. But the new
// group can overwrite that data if it has compacted its log and restarted by then, or if its first leader had a clock
// before 2026.
//
// # Disk loss
//
// If a node loses its disk, restart it with an empty data directory, never with an older copy. A node whose WAL is
// missing or truncated may have lost votes and acknowledged entries. If the other members have a quorum, the node
// starts a new WAL and, after [Options.ReplaceAfter], rejoins under the same member ID, initially as a learner.
// Until then, [Group.Ready] returns an error that wraps [ErrRejoining].
//
// # Coming from hashicorp/raft or dragonboat
//
// docs/embedding.md lists what differs. These are the equivalent calls of hashicorp/raft 1.8.0, and of dragonboat's v4
// development branch of July 2025:
//
//	hashicorp/raft              dragonboat                     Connect
//	Raft                        a shard on a NodeHost          a Group on a Node
//	FSM.Apply                   IStateMachine.Update           Machine.Apply
//	FSM.Snapshot, Persist       SaveSnapshot, PrepareSnapshot  Freeze, or the blocking Snapshot
//	FSM.Restore                 RecoverFromSnapshot            Machine.Restore
//	                            IOnDiskStateMachine            statemachine.Store, which supports sessions
//	BootstrapCluster            StartReplica with members      Options.Members
//	StreamLayer                                                Options.PeerListener and PeerDial
//	Raft.Apply, on the leader   SyncPropose                    Group.Propose, on any member
//	VerifyLeader and a read     SyncRead                       Group.Read
//	Barrier                     ReadIndex                      Group.CatchUp, on any member
//	ErrNotLeader                                               NotLeaderError, with Group.WithLeadership
//	your own deduplication      SyncGetSession                 Group.OpenSession
//	AddVoter                    SyncRequestAddReplica          Change.Add
//	RemoveServer                SyncRequestDeleteReplica       Change.Remove
//	AddVoter at a new address                                  Change.Readdress
//	AddNonvoter                 SyncRequestAddNonVoting        Change.Learn
//	DemoteVoter                                                Change.Remove, and then Change.Learn
//	LeadershipTransferToServer  RequestLeaderTransfer          Group.TransferLeadership
//	LeaderCh, State                                            Group.IsLeader
//	Raft.Snapshot, for a copy                                  backup.Backup
//	Raft.Restore                                               backup.Restore, which creates a new cluster offline
//	RecoverCluster, peers.json  tools.ImportSnapshot           connect recover, once for all survivors
//
// Unlike Barrier, CatchUp does not wait for writes that are still in flight. A new leader may still be applying its log,
// so call CatchUp before you use its local state. Node.Close waits for dials in progress, so make PeerDial end with its
// context.
//
// Member IDs range from 1 to 2^62-1. If your state machine needs a log index for each command, set [Options.EntryBytes]
// to 1 on every node, which lowers the throughput.
//
// To bootstrap with one node, set [Options.Join] on the others and add them. Each node's Options.Members need only list
// that node. After the bootstrap, set Join on the first node too, or it would bootstrap a second cluster after losing
// its disk.
//
// # Membership from gossip
//
// Every node can run the same handlers, if they use [Group.WithLeadership] and ignore [NotLeaderError]. When a node joins,
// first pass it as [Change.Readdress] if it is a member already, and then as [Change.Add]. When it leaves, remove it.
//
//   - Run each handler in its own goroutine, with a timeout, because Add waits until a new member has caught up.
//   - Repeat the handlers on a new leader. An event during an election has no effect, and a change stops when leadership ends.
//   - A member must run until it is removed from every group, because the quorum may need it. To leave at shutdown, remove
//     the node's own ID without WithLeadership, and close the node after that call, even if it fails. The last member
//     cannot leave.
//   - Restart members at new addresses one at a time, each after the previous one has been readdressed and is ready. If
//     several move at once, list the new addresses of all members in each node's Options.Members, and set Join.
//   - A member that has lost its disk does not vote yet when Add returns; see [Options.ReplaceAfter].
//   - Readdress overrides every node's Options.Members. Omit it for a member that the others reach through a relay.
//
// # The write path
//
// [Group.Go] admits a command and queues it. The group's event loop packs all queued commands into one Raft entry, and
// passes the parts of raft's Ready to three stages, none of which blocks the loop: messages to the transport, entries
// to the log writer, and committed entries to the apply queue. The log writer makes the entries of all groups durable
// with one write and one fsync; only then are acknowledgements sent. The apply stage runs the state machine and
// completes the call.
package node
