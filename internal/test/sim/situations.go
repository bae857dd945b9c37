package sim

import (
	"fmt"
	"strings"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/replica"
)

// situation is a coincidence that has caused consensus bugs in other systems, and that no single fault
// produces. TestSeeds reports how often runs reach each one. The simulation proves nothing about a
// situation that its seeds never reach.
type situation int

const (
	electedInJoint       situation = iota // a leader is elected while a change of several members is half done
	crashInJoint                          // a member dies in it
	transferInChange                      // a leadership is to move while the members change
	transferredInChange                   // and does
	snapshotInChange                      // a member gets a snapshot while the members change
	snapshotBehind                        // a snapshot has an older membership than the committed log
	setBackNoticed                        // a node learns from others that its disk was set back
	logRetired                            // a log is put aside
	endedSpeaking                         // a replica is retired after a group has begun, so that the process fails
	endedByHole                           // no peer can fill a hole
	endedBySuccessor                      // the cluster has gone on with another replica
	logUnreadable                         // a log is gone or unreadable
	logEmptied                            // a log is empty again under its id, and the states are not
	crashInBootstrap                      // a process dies while it stores a proposal or the UUID
	crashInReset                          // or while it replaces its log
	reinstalled                           // a removed member is wiped, and may be added again
	logDeleted                            // a log that has stored nothing is deleted
	inherited                             // a later replica begins with the snapshot or state of the one before
	heldBack                              // a replica waits because the leader is connected to another one
	learnerAdded                          // by a rejoin
	voterReplaced                         // by a rejoin
	learnerCleared                        // a rejoin removes a replica that has died as a learner
	lostInBootstrap                       // a first member loses its directory before the first election
	lostSeveral                           // a directory is lost while another member is still rejoining
	majorityAway                          // the directories of a majority are away
	backBefore                            // a directory comes back before the joint step that replaces its replica
	backDuring                            // within it
	backAfter                             // after it, in all groups
	backInSome                            // after it in some groups only
	newcomerDied                          // a replica dies while it rejoins
	struckAskedToAdd                      // a leader dies that was asked to add a replica as a learner
	struckAdded                           // that has done so
	struckAskedToReplace                  // that was asked for the joint step
	struckInJoint                         // that has committed its first half
	struckReplaced                        // and its second half
	changeCompleted                       // a drive.Changer succeeds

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
	crashAfterFetch // of a snapshot, before the group starts from it
	situations
)

func (s situation) String() string {
	return [...]string{"elected in a joint configuration", "dead in a joint configuration",
		"transfer asked while members change", "transferred while members change", "snapshot while members change",
		"snapshot with older members", "lost log noticed",
		"log retired", "log fenced", "hole not filled", "fenced for a successor", "log gone or unreadable",
		"log emptied without its states", "crash in a bootstrap", "crash in a WAL reset", "removed and reinstalled", "empty log deleted",
		"snapshot or state inherited", "held back for a replica that is heard",
		"learner added by a rejoin", "voter replaced by a rejoin", "dead learner cleared", "lost before the first election",
		"several lost", "majority away",
		"disk back before the joint step", "disk back during it", "disk back after it", "disk back after it in some groups",
		"newcomer died", "leader killed when asked to add", "leader killed after adding", "leader killed when asked to replace",
		"leader killed in the joint step", "leader killed after it", "change completed",
		"shard moved", "move abandoned", "replica evicted", "eviction aborted", "evicted replica added again", "stale step rejected",
		"dead node replaced", "lost disk replaced", "crash while stopping", "crash after the stop", "crash in a log update",
		"crash after the tombstone", "crash while deleting", "crash before compaction", "crash after fetching a snapshot"}[s]
}

// reached counts situations.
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
	return isHalfDone(o.now().state) || isHalfDone(core.Members()) || !core.MembersSettled()
}

func isHalfDone(s *pb.ConfState) bool { return len(s.GetVotersOutgoing()) > 0 }
