package sim

import (
	"fmt"
	"strings"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// situation is a coverage point: a combination of events that has caused consensus bugs in other systems, and that no single
// fault produces. TestSeeds reports how often each one is reached, because the simulation cannot test one that it never reaches.
type situation int

const (
	electedInJoint          situation = iota // a leader is elected during joint consensus
	crashInJoint                             // a member crashes during joint consensus
	transferInChange                         // a leadership transfer starts during a membership change
	transferredInChange                      // such a transfer succeeds
	snapshotInChange                         // a member receives a snapshot during a membership change
	snapshotBehind                           // a snapshot has an older membership than the committed log
	rollbackDetected                         // a peer reveals that a node's disk was rolled back
	logRetired                               // a log is renamed and kept
	retiredWhileRunning                      // a replica is retired after a group has started, so the process fails
	retiredUnrepairable                      // no peer can supply the entries that a corrupt log lacks
	retiredBySuccessor                       // another replica has replaced this one
	logUnreadable                            // a log is missing or unreadable
	logEmptied                               // a log is emptied, but keeps its replica ID and the on-disk states
	crashInBootstrap                         // a process crashes while it stores a proposal or the UUID
	crashInReset                             // a process crashes during a WAL reset
	reinstalled                              // a removed member is wiped, and may be added again
	logDeleted                               // an empty log is deleted
	inherited                                // a replica starts from its predecessor's snapshot or state
	rejoinBlocked                            // a rejoin waits because the predecessor is still connected
	learnerAdded                             // a rejoin adds a learner
	voterReplaced                            // a rejoin replaces a voter
	learnerCleared                           // a rejoin removes a predecessor that was still a learner
	lostInBootstrap                          // an initial member loses its directory before the first election
	lostSeveral                              // a directory is lost while another member is still rejoining
	majorityUnmounted                        // the directories of a majority are unmounted
	remountedBefore                          // a directory is remounted before its replica is replaced
	remountedDuring                          // a directory is remounted during the replacement
	remountedAfter                           // a directory is remounted after the replacement in all groups
	remountedAfterSome                       // a directory is remounted after the replacement in only some groups
	crashInRejoin                            // a replica crashes while it rejoins
	leaderCrashAddRequested                  // the leader crashes at a rejoinStep; these five follow the order of the steps
	leaderCrashAdded
	leaderCrashReplaceRequested
	leaderCrashInJoint
	leaderCrashReplaced
	changeCompleted // a membership.Changer succeeds

	// Only sharded runs reach the remaining situations.
	shardMoved    // a swap is complete
	moveAbandoned // a learner is removed
	replicaEvicted
	evictionAborted // a replica that has stopped for an eviction starts again
	replicaReadded  // an evicted replica starts from a fetched snapshot
	staleStepRejected
	deadNodeReplaced
	lostDiskReplaced
	crashWhileStopping
	crashAfterStop
	crashInLogUpdate // while a tombstone is written or cleared, or a log is compacted or repaired
	crashAfterTombstone
	crashWhileDeleting
	crashBeforeCompaction
	crashAfterFetch // after fetching a snapshot, before the group starts from it
	situations
)

func (s situation) String() string {
	return [...]string{"elected in a joint configuration", "crash in a joint configuration",
		"transfer requested while members change", "transferred while members change", "snapshot while members change",
		"snapshot with older members", "lost log noticed",
		"log retired", "log fenced", "hole not filled", "fenced for a successor", "log gone or unreadable",
		"log emptied without its states", "crash in a bootstrap", "crash in a WAL reset", "removed and reinstalled", "empty log deleted",
		"snapshot or state inherited", "rejoin blocked by a connected replica",
		"learner added by a rejoin", "voter replaced by a rejoin", "dead learner cleared", "lost before the first election",
		"several lost", "majority unmounted",
		"disk back before the joint step", "disk back during it", "disk back after it", "disk back after it in some groups",
		"crash in a rejoin", "leader killed when asked to add", "leader killed after adding", "leader killed when asked to replace",
		"leader killed in the joint step", "leader killed after it", "change completed",
		"shard moved", "move abandoned", "replica evicted", "eviction aborted", "evicted replica added again", "stale step rejected",
		"dead node replaced", "lost disk replaced", "crash while stopping", "crash after the stop", "crash in a log update",
		"crash after the tombstone", "crash while deleting", "crash before compaction", "crash after fetching a snapshot"}[s]
}

// reached counts how often each situation has occurred.
type reached [situations]int

func (r *reached) add(s situation, yes bool) {
	if yes {
		r[s]++
	}
}

func (r reached) String() string {
	var list []string
	for s, n := range r[:shardMoved] {
		list = append(list, fmt.Sprintf("%v: %d", situation(s), n))
	}
	return strings.Join(list, ", ")
}

// isChanging reports whether the members are changing: the configuration is joint, or the leader's log
// has an uncommitted change.
func (o *groupOracle) isChanging(core *replica.Replica) bool {
	return isJoint(o.now().state) || isJoint(core.Members()) || !core.MembersSettled()
}

func isJoint(s *pb.ConfState) bool { return len(s.GetVotersOutgoing()) > 0 }
