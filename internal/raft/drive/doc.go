// Package drive implements the Ready loop of a multi-Raft node. Each Raft group has a core, a replica.Replica, which wraps
// raft.RawNode. This package steps the cores, batches their writes to the WAL, applies committed entries, forwards commands to
// the leader, and takes and sends snapshots. It also starts groups, repairs a corrupt log, and quiesces idle groups. Cluster
// management is in the packages below internal/cluster, which import this one.
//
// The package has no goroutines, locks, timers or files of its own. Package node provides them in production, and the
// simulation runs the same code in virtual time.
//
// The work is divided into three stages, as with raft's AsyncStorageWrites:
//
//	stage         types          runs on
//	event loop    Loop, Driver   one goroutine for many groups
//	log writer    Writer         one goroutine for all groups
//	apply stage   Applier        one goroutine at a time for each group
//
// Each of these types is owned by its stage. All stages share Node, Group and Peers, and communicate through their atomic fields.
//
// # A write on a follower
//
//  1. [Group.Propose] posts the command to the event loop (call.go).
//  2. [Driver.Step] passes it to the core, which returns it for forwarding (driver.go).
//  3. Driver.forward sends it to the leader, where [Node.HandleForward] posts it to the event loop (forward.go).
//  4. On the leader, Driver.Step proposes it, and Driver.dispatch passes the entry to the followers and the log writer.
//  5. After the fsync, [Writer.Deliver] acknowledges the entry on each member (writer.go).
//  6. Once the entry is committed, [Applier.Do] applies it and finishes the leader's call (applier.go).
//  7. The leader replies, and [Node.HandleReply] finishes the follower's call (forward.go).
//
// snapshottake.go and snapshotsend.go list the steps of taking, sending and installing a snapshot.
//
// # Files
//
//	shared state    node.go, group.go, errors.go, notification.go, logger.go
//	event loop      loop.go, inbox.go, driver.go, storage.go, rounds.go, quiesce.go
//	log writer      writer.go, backlog.go
//	apply stage     applier.go, reads.go, responses.go, applybacklog.go, goexit.go
//	calls           call.go, forward.go, forwardreads.go, abort.go, term.go
//	peers           peers.go, frames.go, requests.go, peerresponses.go
//	leadership      election.go, peerdown.go, silence.go, commitstall.go, transfer.go, stopping.go
//	membership      membership.go, identity.go, mayreject.go
//	startup         start.go, deferredstart.go, confirmvoters.go, startupframes.go
//	corruption      repair.go (log and snapshots), rebuild.go (Maps on disk)
//	snapshots       snapshots.go, snapshottake.go, snapshotjob.go, snapshotinterval.go, snapshotsend.go,
//	                blockingsnapshot.go, permits.go
//	log retention   pins.go, logreaders.go, catchuplog.go
//	on-disk state   diskstate.go, statecommits.go, backgroundcommits.go, postponedcommits.go, statefile.go, compaction.go
//	capacity        disk.go, shortage.go, spacelimit.go, quorumspace.go, memory.go
//	sessions, keys  tables.go, tablebudget.go, sessionlimit.go
//	upgrades        format.go, serviceversion.go
//	shards          dispatcher.go, shardview.go, tombstones.go
package drive
