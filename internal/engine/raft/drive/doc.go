// Package drive implements the Ready loop of a multi-Raft node. Each Raft group has a core, a replica.Replica, which wraps
// raft.RawNode. This package steps the cores, batches their writes to the WAL, applies committed entries, forwards commands to
// the leader, and takes and sends snapshots. It also starts groups, repairs a corrupt log, and quiesces idle groups. Cluster
// management is in the packages below internal/engine/cluster, which import this one.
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
// # Delays
//
// Several mechanisms delay work to batch it. None affects safety. An event loop flushes commitDelay after it first has something to
// delay. It is busy if several groups had something delayed at the last flush, and then flushes after busyDelay.
//
//	name           what waits                          for what                                  file
//	AppendsAhead   the leader's next entry             the fsync of its previous entry           replica/ready.go
//	pace           the leader's next entry             the previous entry to be applied          replica/pace.go
//	gather.holds   the leader's next entry             as many commands as that entry had        replica/pace.go
//	busy.holds     all leaders of a busy loop          the previous round to be applied          rounds.go
//	deferred       a commit index, a spare heartbeat   a later message that replaces it          replica/deferred.go
//	collects       entries for a spare follower        more entries, if the loop is busy         replica/busy.go
//	Deferrable     events that cannot be handled yet   another event, or the next tick           inbox.go
//
// # The Group types
//
// A node.Group is the public handle of a replica, and holds what needs goroutines and locks. Its [Driver] owns the core, and embeds
// the [Group] that the three stages share. That points to a wal.Group, which reads the group's entries in the shared WAL.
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
//	sessions, keys  tables.go, tablebudget.go
//	upgrades        format.go, serviceversion.go
//	shards          dispatcher.go, shardview.go, tombstones.go
package drive
