// Package rejoin decides which cluster a node's log belongs to, and under which Raft ID. It opens and resets the log (log.go),
// bootstraps a new cluster (bootstrap.go), keeps clusters with the same name apart (cluster.go), and brings back a member whose log
// is lost (rejoin.go). A log with data is given up only if every group has a quorum without it (quorumcheck.go).
//
// A member is a node in the configuration. Each WAL that a member creates has its own Raft ID, the replica ID, which all
// its groups share. See [drive.Identity] for the other identifiers.
//
// A member that has lost its disk takes these steps:
//
//  1. Empty. The node does not bootstrap, because the other initial members have data. They keep dialling its address. Having
//     no cluster UUID yet, the node rejects these connections, but learns the UUID from their handshakes.
//  2. Retiring. The node gives up the replica ID of the lost log, picks a new one, and connects. Peers accept any new ID that
//     comes with their UUID.
//  3. Resetting. The node creates a log with the new ID, and its groups start empty.
//  4. Active. Once the old replica has been unreachable for ReplaceAfter, the node asks each leader to add the new replica as a
//     learner, and later to promote it (group.go).
//
// Through the interfaces in node.go, the package may fence, rename, delete or create the WAL, rename snapshots and states, set the
// generation and identity, and stop the node. It also closes the WAL, writes its metadata, and sets ExplainRejoin and
// Identity.Origin. It only reads a drive.Group: every membership change is a [Request] to the group's leader. It has no
// goroutines, locks, timers or files. Package node and the simulation provide them, and call [NewNode], [Node.OpenLog], [New] and
// [Rejoin.Step], in this order.
package rejoin
