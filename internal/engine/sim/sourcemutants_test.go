package sim

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/mutanttest"
)

// sourceMutant is a bug that is injected by replacing source text at build time. The files on disk do not change.
type sourceMutant struct {
	name  string
	edits []mutanttest.Edit
	runs  shape
}

// sourceMutants lists the bugs to inject into production code.
var sourceMutants = []sourceMutant{
	{"lease continues during a transfer", []mutanttest.Edit{
		{"internal/engine/raft/replica/transfer.go", "	r.reads.revoke()\n", ""},
		{"internal/engine/raft/replica/lease.go", " || status.LeadTransferee != raft.None ||\n" +
			"		r.forcedTerm == lease.term ||", " ||"}},
		under(faultMove).with(shortElections, leased(4, 20), pace(200, 300))},
	{"lease counted from the confirmation of its round", []mutanttest.Edit{
		{"internal/engine/raft/replica/reads.go", "	r.confirmed = answered\n", "	answered.began = mono\n	r.confirmed = answered\n"}},
		under(faultPause).with(shortElections, cluster(3, 0, 1), lateFrames, fastDisks,
			leased(8, 1), pace(300, 500))},
	{"a suspicion ends the promise", []mutanttest.Edit{
		{"internal/engine/raft/replica/lease.go", "return r.promiseTicks == 0 && !hasLiveLeader", "return !hasLiveLeader"}},
		under(faultSuspect).with(cluster(3, 0, 1), fastDisks, leased(8, 20), pace(1000, 600))},
	{"a round with a waiver grants a lease", []mutanttest.Edit{
		{"internal/engine/raft/replica/lease.go", "isRoundHeartbeat(m) && !needsPromise", "isRoundHeartbeat(m) || needsPromise"}},
		under(faultSuspect).with(cluster(3, 0, 1), fastDisks, leased(8, 20), pace(1000, 600))},
	{"leader abstains forever after a step-down", []mutanttest.Edit{
		{"internal/engine/raft/drive/commitstall.go", "now + retryTimeouts*timeout", "1 << 60"}},
		under(faultStall).with(shortElections, silenceHints, cluster(3, 0, 2), load(2, 0, 100), pace(500, 4000))},
	{"leader stays cut off after its quorum returns", []mutanttest.Edit{
		{"internal/engine/raft/drive/silence.go", "g.CutOff.Store(isCutOff)", "g.CutOff.Store(isCutOff || g.CutOff.Load())"}},
		under(faultOneWay, faultClog).with(silenceHints, cluster(3, 0, 2), load(2, 0, 100), pace(1000, 1000))},
	{"promise to a leader forgotten over a restart", []mutanttest.Edit{
		{"internal/engine/raft/replica/replica.go", "	noVoteTicks := config.ElectionTicks\n", "	noVoteTicks := 0\n"}},
		under(faultPartial).with(cluster(3, 0, 4), slowHeartbeats, load(1, 20, 100),
			pace(500, 500))},
	{"a restarted replica campaigns like a new one", []mutanttest.Edit{
		{"internal/engine/raft/replica/replica.go", "if config.Bootstrapped && !r.empty {", "if !r.empty {"},
		{"internal/engine/raft/replica/firstelection.go", " || r.rn.BasicStatus().GetTerm() != bootstrapTerm", ""},
		{"internal/engine/raft/replica/firstelection.go", "_ = r.Campaign()", "_ = r.rn.Campaign()"}},
		under(faultKill).with(cluster(3, 0, 4), fastDisks, load(1, 20, 100), pace(500, 500))},
	{"a rolled-back quorum reuses a term", []mutanttest.Edit{
		{"internal/engine/raft/replica/ready.go", "	r.skipUsedTerms(timestamp)\n", ""}},
		quorumRollbacks},
	{"response to another read round accepted", []mutanttest.Edit{
		{"internal/engine/raft/replica/reads.go",
			"(state.RequestCtx) == o.id", "(state.RequestCtx) != 0"}},
		under(faultPartial, faultClog).with(shortElections, load(4, 80, 20), pace(300, 300))},
	{"read round of any age treated as recent", []mutanttest.Edit{
		{"internal/engine/raft/replica/reads.go", " && mono-r.confirmed.began <= int64(maxAge)", ""}},
		under(faultIsolate).with(shortElections, leased(4, 20), pace(500, 600))},
	{"sole voter serves learner reads prematurely", []mutanttest.Edit{
		{"internal/engine/raft/replica/replica.go", " || r.isPrematureReadIndex(m)", ""}},
		under(faultChange, faultCrashAll).with(shortElections, cluster(1, 2, 4), slowDisks(20, 60),
			load(8, 80, 20), pace(500, 100))},
	{"membership change applied before it is committed", []mutanttest.Edit{
		{"internal/engine/raft/replica/ready.go", "	r.members.trackLastChange(a.Entries)\n",
			"	r.members.trackLastChange(a.Entries)\n	for _, e := range a.Entries {\n" +
				"		if e.GetType() != pb.EntryNormal {\n			_, _ = r.applyChange(e)\n		}\n	}\n"}},
		under(faultChange, faultIsolate, faultKill)},
	{"membership change ignores its version", []mutanttest.Edit{
		{"internal/engine/raft/replica/members.go", "v != 0 && v != m.version", "v != v"}},
		under(faultChange, faultKill, faultMove)},
	{"removal completes before a quorum has applied it", []mutanttest.Edit{
		{"internal/engine/cluster/membership/changer.go", "next.isComplete && c.quorumHasApplied()", "next.isComplete"}},
		under(faultChange).with(shortElections, cluster(3, 2, 1), slowDisks(10, 60), load(4, 0, 50), pace(500, 100))},
	{"membership keeps members that left", []mutanttest.Edit{
		{"internal/engine/raft/apply/membership.go", "!isMember(state, m.ID)", "m.ID > 1<<20"}},
		under(faultChange)},
	{"sessions missing in snapshots", []mutanttest.Edit{
		{"internal/engine/raft/apply/snapshot.go", "	for session := s.sessions.oldest; session != nil; session = session.newer {\n" +
			"		b.add(session.appendTo)\n	}\n", ""},
		{"internal/engine/raft/apply/snapshot.go", "	for range count {\n", "	for range count - count {\n"}},
		under(faultOutage, faultKill, faultIsolate)},
	{"sessions missing in commits of a state", []mutanttest.Edit{
		{"internal/engine/raft/apply/durable.go", "range s.sessions.changed {", "range map[uint64]bool{} {"}},
		under(faultOutage, faultKill, faultPower).with(onDisk)},
	{"on-disk read served from the previous commit", []mutanttest.Edit{
		{"internal/engine/raft/drive/statecommits.go", "	if index > a.stateCommits.index.Load() {\n", "	if index > a.stateCommits.index.Load()+1 {\n"}},
		under(faultKill).with(onDisk, load(4, 50, 20))},
	{"on-disk state committed beyond its recorded index", []mutanttest.Edit{
		{"internal/engine/raft/apply/durable.go", "(records) == 0 {\n		return false, applyerror.Printable(err)\n	}\n",
			"(records) == 0 {\n		return false, applyerror.Printable(err)\n	}\n	defer func() { s.at.Index = max(s.at.Index, 2) - 1 }()\n"}},
		under(faultKill, faultPower).with(onDisk)},
	{"log truncated further than its state", []mutanttest.Edit{
		{"internal/engine/raft/drive/statecommits.go", "	err := a.group.DiskState.Commit()\n",
			"	if index%2 > 0 {\n		c.index.Store(index)\n		return nil\n	}\n	err := a.group.DiskState.Commit()\n"}},
		under(faultKill, faultPower).with(onDisk)},
	{"session responses not stored", []mutanttest.Edit{
		{"internal/engine/raft/apply/state.go", "	s.sessions.storeResponse(session, c.Sequence, response)\n", ""}},
		under(faultIsolate, faultKill, faultClog)},
	{"transfer succeeds regardless of the new leader", []mutanttest.Edit{
		{"internal/engine/raft/replica/transfer.go",
			"		end.Err = fmt.Errorf(\"%w: the leader is node %d\", ErrTransferFailed, replicaid.Member(leader))", ""}},
		under(faultMove, faultMove, faultClog).with(shortElections, load(1, 20, 100),
			pace(200, 300))},
	{"removed leader does not step down", []mutanttest.Edit{
		{"internal/engine/raft/replica/replica.go", "StepDownOnRemoval:           true",
			"StepDownOnRemoval:           false"},
		{"internal/engine/raft/replica/members.go", "!votes {", "!votes && false {"}},
		under(faultChange).with(cluster(3, 2, 2), load(1, 20, 200), pace(500, 500))},
	{"log tail kept without an fsync", []mutanttest.Edit{
		{"wal/resume.go", "segmentTail{segment: f.segment, offset: r.durable}",
			"segmentTail{segment: f.segment, offset: r.end}"}}, under(faultAgain)},
	{"torn log tail sealed into its segment", []mutanttest.Edit{
		{"wal/resume.go", "		end = tail.offset\n", "		end = previous.scan.size\n"}},
		under(faultAgain, faultRecovery)},
	{"torn log tail not truncated", []mutanttest.Edit{
		{"wal/resume.go", "r.super == nil || !r.super.clean || len(r.chain) == 0 {",
			"len(r.chain) == 0 {"},
		{"wal/resume.go", "r.super.segment == f.id && r.super.durable == r.end &&\n" +
			"		r.super.sequence == r.sequence && !r.headersAfterEnd", "f.file.SyncData() == nil"}},
		under(faultLie, faultAgain).with(load(4, 20, 20), pace(500, 500))},
	{"segments deleted before the compaction is durable", []mutanttest.Edit{
		{"wal/compact.go", "	if l.durable != l.active.end {\n		return\n	}\n	n := 0\n",
			"	n := 0\n"},
		// Otherwise a snapshot covers the deleted entries.
		{"wal/damage.go", "r.log.o.Snapshots == nil", "r.log.o.Snapshots != nil"}},
		under(faultAgain).with(smallSnapshots, smallSegments, load(4, 20, 20), pace(300, 100))},
	{"replicated time goes back", []mutanttest.Edit{
		{"internal/engine/raft/apply/state.go", "max(s.at.Clock, entry.Clock)", "entry.Clock"},
		// Otherwise leaders prevent the regression.
		{"internal/engine/clocks/replicated.go", "max(t.ahead.Load(), now.trusted)", "now.trusted"}},
		under(faultJump)},
	{"leader clock trusted despite skew", []mutanttest.Edit{
		{"internal/engine/clocks/members.go", "	if max(own-earliest, earliest-own) <= maxSkew {\n",
			"	if earliest != 0 {\n"}},
		under(faultJump, faultMove).with(cluster(3, 0, 2), load(2, 20, 50), pace(1000, 300))},
	{"replicated time waits for the wall clock", []mutanttest.Edit{
		{"internal/engine/clocks/replicated.go", "max(t.ahead.Load(), now.trusted)", "now.trusted"}},
		under(faultJump)},
	{"ages exclude time while the machine is suspended", []mutanttest.Edit{
		{"internal/engine/clocks/clock.go", "Elapsed: r.Mono + e.leaped", "Elapsed: r.Mono"}},
		under(faultPause).with(shortElections, cluster(3, 0, 1), fastDisks, leased(8, 20), pace(500, 1500))},
	{"proposal superseded by a snapshot reported as overwritten", []mutanttest.Edit{
		{"internal/engine/raft/replica/ready.go", "upTo(index), true, errors.New(" +
			"\"replica: log replaced by a snapshot\"))", "upTo(index), false, ErrOverwritten)"}},
		under(faultIsolate).with(shortElections, cluster(3, 0, 1), smallSnapshots, fastDisks, patient,
			load(16, 0, 50), pace(2000, 1000))},
	{"next entry format accepted as the current one", []mutanttest.Edit{
		{"internal/engine/raft/replica/entry.go", "data[0] != entryFormat", "data[0] == 0"}},
		under(faultUpgrade, faultChange, faultKill)},
	{"next snapshot format accepted as the current one", []mutanttest.Edit{
		{"internal/engine/raft/apply/snapshot.go", "format != snapshotFormat && format != taggedFormat", "format == 0"}},
		under(faultUpgrade, faultChange, faultKill).with(atOnce, smallSnapshots,
			load(2, 20, 50), pace(500, 300))},
	{"removed node is needed and does not vote", []mutanttest.Edit{
		{"internal/engine/raft/replica/ready.go", "		r.syncCommit(out)\n", ""},
		{"internal/engine/raft/replica/replica.go", "raft is not ticked, so it would never clear the leader\n	r.tickVoteDelays()\n", "\n"}},
		under(faultChange, faultChange, faultChange, faultKill).with(shortElections,
			cluster(2, 2, 4), load(1, 20, 2000), pace(1000, 100), bursts(50))},
	{"votes requested before the self-vote is durable", []mutanttest.Edit{
		{"internal/engine/raft/replica/durable.go", "return m.GetType() == pb.MsgVote || ", "return "}},
		under(faultKill).with(load(1, 20, 200))},
	{"vote granted before it is durable", sendEarly("MsgVoteResp"),
		under(faultPower).with(shortElections, cluster(3, 0, 1), slowDisks(10, 60), load(2, 0, 50), pace(500, 100))},
	{"entries acknowledged before they are durable", sendEarly("MsgAppResp"),
		under(faultPower).with(shortElections, cluster(3, 0, 1), slowDisks(10, 60), load(2, 0, 50), pace(500, 100))},
	{"hints about the committed membership ignored", []mutanttest.Edit{
		{"internal/engine/raft/replica/replica.go", "	r.applyHint(m)\n", ""}},
		under(faultChange, faultChange, faultChange, faultChange, faultChange, faultPower).with(
			elections(100, 10), cluster(2, 1, 4), fastDisks, slowDisks(50, 150), patient,
			load(8, 0, 20), pace(1000, 100), bursts(60))},
	{"reads before the index is applied", []mutanttest.Edit{
		{"internal/engine/raft/drive/reads.go", "len(p.rounds) > 0 && p.rounds[0].Index <= applied {", "len(p.rounds) > 0 {"}}, shape{}},
	{"reads without a round", []mutanttest.Edit{
		{"internal/engine/raft/drive/call.go", "	if c.Level.Local {\n", "	if true {\n"}}, shape{}},
	{"commands with an unknown outcome retried", []mutanttest.Edit{
		{"internal/engine/raft/drive/forward.go", "			c.Finish(Result{}, UnknownOutcome(why))\n",
			"			c.Unclaim()\n			f.group.retry([]replica.Proposal{c})\n"}},
		under(faultIsolate, faultSplit, faultOneWay, faultPause)},
	{"log truncated before the snapshot is durable", []mutanttest.Edit{
		{"internal/engine/raft/drive/snapshottake.go", "	a.stateCommits.snapshotIndex = a.Applied()\n",
			"	a.stateCommits.snapshotIndex = a.Applied()\n	g.Snapshots.compactLog(a.Applied())\n"}}, shape{}},
	{"poll response passed to raft", []mutanttest.Edit{
		{"internal/engine/raft/replica/poll.go", "	m.Context = nil\n", ""}},
		under(faultChange).with(shortElections, load(4, 50, 20), pace(300, 300))},
	{"vote rejection uses the term from the on-disk log", []mutanttest.Edit{
		{"internal/engine/raft/replica/hint.go", "if committed := r.acks.queuedForApply; committed.term != 0 {",
			"if term, err := r.config.Storage.Term(r.commit); err == nil && term != 0 {\n" +
				"		committed := position{r.commit, term}"}},
		under(faultWander).with(shortElections, cluster(5, 0, 4), fastDisks, smallEntries, load(8, 0, 300),
			pace(2000, 500))},
	{"no hint after a restart with nothing new to apply", []mutanttest.Edit{
		{"internal/engine/raft/replica/replica.go", "position{config.Applied, appliedTerm}", "position{config.Applied, 0 * appliedTerm}"}},
		under(faultChange, faultChange, faultChange, faultChange, faultChange, faultCrashSome).with(
			elections(50, 10), cluster(2, 1, 4), fastDisks, slowDisks(20, 80), patient, snapshotsOfAll,
			load(8, 0, 20), pace(400, 100), bursts(40))},
	{"removal reported before its commit index is durable", []mutanttest.Edit{
		{"internal/engine/raft/replica/ready.go", "len(r.committed) > 0 && r.members.unsyncedChanges == 0", "len(r.committed) > 0"}},
		under(faultChange).with(shortElections, cluster(3, 2, 1), slowDisks(10, 60), load(4, 0, 50),
			pace(500, 100))},
	{"entry that cannot be read makes raft panic", []mutanttest.Edit{
		{"internal/engine/raft/drive/storage.go", "	if !unreadable(err) {", "	if true {"}},
		under(faultRead, faultIsolate, faultKill).with(shortElections, cluster(3, 0, 4), fastDisks, noCache,
			load(4, 0, 20), pace(300, 500))},
	{"lost log tail not detected", []mutanttest.Edit{
		{"wal/lostend.go", "	if len(r.files) == 0 || suspect == nil && r.endsAtCleanClose() {", "	if true {"}},
		under(faultFlip, faultKill).with(smallSegments, load(4, 0, 20), pace(500, 500))},
	{"non-consecutive appends merged", []mutanttest.Edit{
		{"internal/engine/raft/replica/busy.go", " ||\n		held.GetIndex()+uint64(len(held.Entries)) != m.GetIndex() {", " {"},
		// Otherwise the member rejects them.
		{"internal/engine/raft/replica/validate.go", "if e.GetIndex() != m.GetIndex()+1+uint64(i) {", "if e.GetIndex() == 0 {"}},
		under(faultIsolate, faultClog, faultKill).with(shortElections, cluster(3, 0, 4), busy, fastDisks, lateFrames,
			load(8, 0, 20), pace(300, 300))},
	{"deferred messages never sent", []mutanttest.Edit{
		{"internal/engine/raft/replica/deferred.go", "	r.out.Messages = append(r.out.Messages, r.deferred.messages...)\n", ""}}, shape{}},
	{"busy leader omits all periodic heartbeats", []mutanttest.Edit{
		{"internal/engine/raft/replica/redundant.go", " && m.GetCommit() > r.redundant.lastAtPreviousTick", ""}},
		under(faultKill).with(elections(50, 10), cluster(3, 0, 4), busy, fastDisks)},
	{"busy follower never repeats an acknowledgement", []mutanttest.Edit{
		{"internal/engine/raft/replica/redundant.go", "a.State != nil && !a.Sync", "true"}},
		under(faultMove, faultIsolate).with(shortElections, cluster(3, 0, 4), busy, fastDisks, lossy, pace(300, 300))},
	{"busy loop never starts the next round", []mutanttest.Edit{
		{"internal/engine/raft/drive/loop.go", "	l.advanceRound()\n", ""}}, under(faultKill).with(busy)},
	{"too many ticks replayed after quiescence", []mutanttest.Edit{
		{"internal/engine/raft/drive/quiesce.go", "d.Node.Peers.Ticks()-d.quiescedAt) - 4 {", "d.Node.Peers.Ticks()-d.quiescedAt) + 8 {"}},
		under(faultIsolate, faultPartial).with(shortElections, cluster(3, 0, 4), fastDisks, quiet, pace(500, 500))},
	{"lost log tail not detected, and the leader's log not compared", []mutanttest.Edit{
		{"wal/lostend.go", "	if len(r.files) == 0 || suspect == nil && r.endsAtCleanClose() {", "	if true {"},
		{"internal/engine/raft/replica/compare.go", "if m.GetTerm() == r.terms.last() || m.GetTerm() < r.term {",
			"if r.config.Group != 0 {"}},
		under(faultFlip, faultKill).with(smallSegments, load(4, 0, 20), pace(500, 500))},
	{"state machines of all members write snapshots at once", []mutanttest.Edit{
		{"internal/engine/raft/drive/permits.go", "	if ahead >= limit {", "	if ahead < 0 {"}},
		under(faultMove, faultKill).with(cluster(3, 0, 1), fastDisks, smallSnapshots, slowSnapshots(1000),
			load(4, 0, 100), pace(3000, 500))},
	{"snapshot names members that its state does not have yet", []mutanttest.Edit{
		{"internal/engine/raft/drive/snapshottake.go", "	job.writeIfLive()\n",
			"	job.manifest.ConfState = g.conf.Load()\n	job.writeIfLive()\n"}},
		under(faultJoint, faultChange, faultKill).with(cluster(3, 4, 1), smallSnapshots, load(4, 0, 20), pace(500, 300))},
	{"heartbeat commit index accepted for any log", []mutanttest.Edit{
		{"internal/engine/raft/replica/heartbeat.go", "m.GetCommit() <= r.commit || m.GetTerm() == r.terms.last() {", "m != nil {"}},
		under(faultSetBack).with(shortElections, cluster(3, 0, 2), fastDisks, smallEntries, load(2, 0, 300),
			pace(1000, 500))},

	// WAL reset and rejoin.
	{"replica continues without the end of its log", []mutanttest.Edit{
		{"internal/engine/raft/drive/identity.go", "			_ = n.Retire(id, cause)\n			return\n", "			_, _ = log.Unfence(id), cause\n"}},
		// The log rejects Unfence, so the fault shows only if an intact group starts before the corrupted one.
		under(faultFlip).with(rejoining(3, 4), pace(500, 200))},
	{"replica continues without the end of its log, and the log accepts writes", []mutanttest.Edit{
		{"internal/engine/raft/drive/identity.go", "			_ = n.Retire(id, cause)\n			return\n", "			_, _ = log.Unfence(id), cause\n"},
		{"wal/open.go", "l.o.KeepIfEndLost && l.hasLostTail()", "false"}},
		under(faultFlip).with(rejoining(3, 1), smallSegments, load(2, 0, 50), pace(500, 200))},
	{"replica continues although its state is ahead of its log", []mutanttest.Edit{
		{"internal/engine/raft/drive/start.go", "d.Startup.checkLog(isDiskStateAhead)", "d.Startup.checkLog(false && isDiskStateAhead)"}},
		under(faultWipe).with(rejoining(3, 1), onDisk, load(2, 20, 50))},
	{"replica continues although the leader detects its lost entries", []mutanttest.Edit{
		{"internal/engine/raft/drive/driver.go", "			fault = d.Node.Retire(d.ID, fault)\n", ""}},
		under(faultSetBack).with(rejoining(3, 1), load(2, 0, 50), pace(1000, 500))},
	{"replica waits forever for a hole to be filled", []mutanttest.Edit{
		{"internal/engine/raft/drive/repair.go", " || IsQuorum(r.members(), cannot) {", " {"}},
		under(faultFlip).with(rejoining(3, 2), smallSnapshots, load(2, 0, 50), pace(1000, 2000))},
	{"log retired without a quorum", []mutanttest.Edit{
		{"internal/engine/cluster/rejoin/quorumcheck.go", "drive.IsQuorum(newest.ConfState, followsAnother)", "len(s.reports) > 0"}},
		under(faultFlip, faultIsolate).with(rejoining(3, 1), smallSegments, pace(500, 1000))},
	{"log retired while the others still follow this replica", []mutanttest.Edit{
		{"internal/engine/cluster/rejoin/quorumcheck.go", "!replicaid.Same(leader, n.Member)", "replicaid.Member(leader) != 0"}},
		under(faultFlip).with(rejoining(3, 1), elections(200, 10), smallSegments, pace(1000, 50))},
	{"log with entries deleted instead of renamed", []mutanttest.Edit{
		{"internal/engine/cluster/rejoin/log.go", "if !p.hasData {", "if true {"}},
		under(faultFlip).with(rejoining(3, 1), smallSegments, pace(500, 200))},
	{"replica replaced although it is connected", []mutanttest.Edit{
		{"internal/engine/cluster/rejoin/group.go", "case slices.ContainsFunc(others, isConnected):", "case false && isConnected(0):"},
		{"internal/engine/cluster/rejoin/group.go", "!isKnown || isConnected(id)", "!isKnown"}},
		under(faultLate).with(rejoining(3, 1))},
	{"replica replaced as soon as it is silent", []mutanttest.Edit{
		{"internal/engine/cluster/rejoin/group.go", "!isKnown || isConnected(id)", "!isKnown"}},
		under(faultLate).with(rejoining(3, 1))},
	{"new replica votes without being a learner", []mutanttest.Edit{
		{"internal/engine/cluster/rejoin/group.go", "step.Add(pb.ConfChangeAddLearnerNode, self)", "step.Add(pb.ConfChangeAddNode, self)"},
		{"internal/engine/cluster/rejoin/group.go",
			"		remove = slices.DeleteFunc(remove, func(id uint64) bool { return slices.Contains(members.ConfState.GetVoters(), id) })\n",
			""}},
		under(faultWipe).with(rejoining(3, 1))},
	{"new replica votes before it has caught up", []mutanttest.Edit{
		{"internal/engine/cluster/rejoin/group.go", "case state == learning && !report.ProgressOf(self).IsCaughtUp():", "case false:"}},
		under(faultWipe).with(rejoining(3, 1), longTransfers)},
	{"old replica loses its vote before the new one has it", []mutanttest.Edit{
		{"internal/engine/cluster/rejoin/group.go",
			"		remove = slices.DeleteFunc(remove, func(id uint64) bool { return slices.Contains(members.ConfState.GetVoters(), id) })\n",
			""}},
		under(faultWipe).with(rejoining(3, 1))},
	{"new replica of a learner gets a vote", []mutanttest.Edit{
		{"internal/engine/cluster/rejoin/group.go", "case !votes(self) && slices.ContainsFunc(others, votes):", "case !votes(self):"},
		{"internal/engine/cluster/rejoin/group.go",
			"		remove = slices.DeleteFunc(remove, func(id uint64) bool { return slices.Contains(members.ConfState.GetVoters(), id) })\n",
			"		remove = nil\n"}},
		under(faultChange, faultWipe, faultWipe).with(rejoining(3, 1), cluster(3, 2, 1), pace(500, 200))},
	{"other replicas not removed", []mutanttest.Edit{
		{"internal/engine/cluster/rejoin/group.go", "remove...)", "remove[:0]...)"}},
		under(faultWipe).with(rejoining(3, 1))},
	{"voter leaves a dead learner of its member", []mutanttest.Edit{
		{"internal/engine/cluster/rejoin/group.go", "return len(drive.OtherReplicas(members, self)) > 0",
			"return len(drive.OtherReplicas(members, self)) > 0 && g.Applier.Learner()"}},
		under(faultLate).with(rejoining(3, 1))},
	{"state that names this replica inherited", []mutanttest.Edit{
		{"internal/engine/raft/drive/start.go", " && !IsMember(m.ConfState, self)\n", "\n"}},
		under(faultWipe).with(rejoining(3, 1), onDisk, load(2, 20, 50))},
	{"empty replica responds to the poll before a change", []mutanttest.Edit{
		{"internal/engine/raft/replica/empty.go", "if pollID(m) != 0 {", "if false {"}},
		under(faultChange, faultChange, faultKill).with(rejoining(3, 1), cluster(2, 4, 1), longTransfers, pace(500, 100), bursts(200))},

	// Identity and bootstrap. Each name starts with the invariant that the mutant breaks.
	{"isolation: nodes with different UUIDs connect", []mutanttest.Edit{
		{"internal/engine/identity/clusterid/clusterid.go", "return text + uuidTag + c.UUID", "return text"},
		{"internal/engine/cluster/rejoin/cluster.go", "case own.SameCluster(peer) ||", "case peer.Cluster.UUID != \"\" ||"},
		{"internal/engine/raft/drive/identity.go", "i.Cluster == other.Cluster", "other.Cluster.UUID != \"\""}},
		under(faultKill).with(rejoining(3, 1), secondCluster)},
	{"isolation: Raft starts before the UUID is durable", []mutanttest.Edit{
		{"wal/metadata.go", "err := l.writeSuperblock(false);", "err := l.usable();"}},
		under(faultWipe).with(rejoining(3, 1))},
	{"one bootstrap: a node with a UUID is ignored", []mutanttest.Edit{
		{"internal/engine/cluster/rejoin/bootstrap.go", "case len(notEmpty) > 0:", "case false:"}},
		under(faultChange, faultChange, faultWipe).with(rejoining(1, 1), cluster(1, 2, 1), pace(300, 300))},
	{"progress: a proposal needs no acceptance", []mutanttest.Edit{
		{"internal/engine/cluster/rejoin/bootstrap.go", "if !c.accepts {", "if false {"}},
		under(faultEarly).with(rejoining(3, 1), pace(10_000, 1000))},
	{"progress: a wiped node keeps its replica ID", []mutanttest.Edit{
		{"internal/engine/cluster/rejoin/rejoin.go", "if n.Member <= replicaid.RandomMemberMax {", "if false {"}},
		under(faultWipe).with(rejoining(3, 1))},
	{"one log: a member that is added again uses its number", []mutanttest.Edit{
		{"internal/engine/cluster/rejoin/rejoin.go", "if n.Member <= replicaid.RandomMemberMax {", "if !n.Join {"}},
		under(faultChange).with(rejoining(3, 1), cluster(3, 1, 1), pace(300, 300))},
	{"fencing: one group that has replaced a log fences it", []mutanttest.Edit{
		{"internal/engine/cluster/rejoin/group.go", "return !isOut[id] &&", "return false &&"},
		{"internal/engine/cluster/rejoin/quorumcheck.go", " && !drive.IsMember(newest.ConfState, n.ID())", ""}},
		under(faultLate).with(rejoining(3, 4))},
	{"progress: an interrupted bootstrap is not resumed", []mutanttest.Edit{
		{"internal/engine/cluster/rejoin/bootstrap.go", "if slices.Contains(r.record.Proposals, s.Cluster.UUID) {", "if false {"}},
		under(faultKill).with(rejoining(2, 1))},
	{"progress: a group waits for a replica that was replaced", []mutanttest.Edit{
		{"internal/engine/raft/drive/start.go", "return !s.group.CreatedAtRuntime && s.group.Node.ownLog", "return false && s.group.Node.ownLog"},
		{"internal/engine/raft/drive/confirmvoters.go", "return !slices.Contains(peers, id) &&", "return false &&"}},
		under(faultEarly, faultKill).with(rejoining(3, 4), lossy, pace(5000, 1000))},
	{"progress: a wiped node does not join the cluster that dials it", []mutanttest.Edit{
		{"internal/engine/cluster/rejoin/rejoin.go", "if s == nil || !s.ReceiverIsMember {", "if s == nil || !n.Join {"}},
		under(faultWipe).with(rejoining(3, 1))},
	{"no conflict: a missing origin differs from a stored one", []mutanttest.Edit{
		{"internal/engine/raft/drive/identity.go", "i.Origin != \"\" && other.Origin != \"\" && ", ""}},
		under(faultKill).with(rejoining(3, 1), upgraded)},
	{"conflict: the newer cluster keeps serving", []mutanttest.Edit{
		{"internal/engine/cluster/rejoin/cluster.go", "isOlder := s.Created < own.Created", "isOlder := false"}},
		under(faultKill).with(rejoining(3, 1), secondCluster)},
	{"advice: the newer cluster is treated as the original", []mutanttest.Edit{
		{"internal/operate/overview/conflict.go", "a.Created.Compare(b.Created)", "b.Created.Compare(a.Created)"}},
		under(faultKill).with(rejoining(3, 1), secondCluster)},
	{"advice: two clusters are treated as one", []mutanttest.Edit{
		{"internal/operate/overview/advice.go", "conflictAdvice(rows)", "conflictAdvice(nil)"}},
		under(faultKill).with(rejoining(3, 1), secondCluster)},
	{"shards: eviction trusts the shard map", []mutanttest.Edit{
		{"internal/engine/cluster/shards/eviction.go", "if !isJoint && drive.IsQuorum(newest.conf, hasApplied) {",
			"if true || !isJoint && drive.IsQuorum(newest.conf, hasApplied) {"}},
		sharded},
	{"shards: eviction needs no quorum", []mutanttest.Edit{
		{"internal/engine/cluster/shards/eviction.go", "drive.IsQuorum(newest.conf, hasApplied)",
			"slices.ContainsFunc(newest.conf.GetVoters(), hasApplied)"}},
		sharded},
	{"shards: eviction is not confirmed after the stop", []mutanttest.Edit{
		{"internal/engine/cluster/shards/replicas.go", "r.check.Store(newRemovalCheck(n)) // responses", "// responses"}},
		sharded},
	{"shards: eviction forgets term and vote", []mutanttest.Edit{
		{"internal/engine/raft/drive/tombstones.go", "return n.WAL().Compact(group, index)", "_ = index; return n.WAL().RemoveGroup(group)"}},
		sharded},
	{"shards: eviction discards uncommitted entries", []mutanttest.Edit{
		{"internal/engine/raft/drive/tombstones.go", "min(max(applied, log.State().Commit), log.LastIndex())", "log.LastIndex()"}},
		sharded},
	{"shards: eviction is not resumed after a crash", []mutanttest.Edit{
		{"internal/engine/cluster/shards/replicas.go", "r.state = shardTombstoned", "r.state = shardAbsent"}},
		sharded},
	{"shards: a tombstone is not cleared", []mutanttest.Edit{
		{"internal/engine/raft/drive/tombstones.go", "{ delete(tombstones, group) }", "{}"}},
		sharded},
	{"shards: a step ignores its version", []mutanttest.Edit{
		{"internal/engine/cluster/shards/step.go", "switch err := s.checkStep(", "step.Version = core.Status().Version; switch err := s.checkStep("}},
		sharded},
	{"shards: a queued step ignores its version", []mutanttest.Edit{
		{"internal/engine/cluster/shards/step.go", "ConfStep{Version: step.Version}", "ConfStep{}"}},
		sharded},
	{"shards: a step is not validated", []mutanttest.Edit{
		{"internal/engine/cluster/shards/step.go", "s.node.Shards.Replicas); err != nil {", "s.node.Shards.Replicas); false {"}},
		sharded},
}

// sendEarly sends the responses of one type at once, without waiting for their append to be durable.
func sendEarly(kind string) []mutanttest.Edit {
	return []mutanttest.Edit{{"internal/engine/raft/replica/ready.go", "	for _, m := range a.Responses {\n		r.attachCommittedPosition(m)\n		r.markIfWatched(m)\n		r.attachBacklog(m)\n	}\n",
		"	var late []*pb.Message\n	for _, m := range a.Responses {\n		r.attachCommittedPosition(m)\n		r.markIfWatched(m)\n		r.attachBacklog(m)\n" +
			"		if m.GetType() == pb." + kind + " {\n			r.out.Messages = append(r.out.Messages, m)\n" +
			"		} else {\n			late = append(late, m)\n		}\n	}\n	a.Responses = late\n"}}
}

// TestSourceMutantsFit checks that the text that each mutant replaces exists, without building anything.
func TestSourceMutantsFit(t *testing.T) {
	for _, m := range sourceMutants {
		t.Run(m.name, func(t *testing.T) { mutanttest.Of(t, "../../..", m.edits) })
	}
}

// TestSourceMutantsAreCaught checks that, for each mutant, some seed fails with the mutant and passes without it.
func TestSourceMutantsAreCaught(t *testing.T) {
	if !*flags.mutants {
		t.Skip("runs with -sim.mutants")
	}
	combined, separate := schemata{}, map[string]mutanttest.Source{}
	for _, m := range sourceMutants {
		if source := mutanttest.Of(t, "../../..", m.edits); !combined.add(t, m.name, source) {
			separate[m.name] = source
		}
	}
	t.Logf("%d of %d mutants need a separate build", len(separate), len(sourceMutants))
	shared := combined.source().Build(t, ".")
	for _, m := range sourceMutants {
		t.Run(m.name, func(t *testing.T) {
			t.Parallel() // each runs in its own processes
			binary := shared
			if source, ok := separate[m.name]; ok {
				binary = source.Build(t, ".")
			}
			m.catch(t, binary)
		})
	}
}

var seedPattern = regexp.MustCompile(`seed (\d+): (.*)`)

func (m *sourceMutant) catch(t *testing.T, binary string) {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Minute)
	defer cancel()
	out, err := m.seeds(ctx, binary, 1, catchSeeds)
	match := seedPattern.FindSubmatch(out)
	if err == nil || match == nil {
		t.Fatalf("no violation in %d seeds: %v\n%s", catchSeeds, err, out)
	}
	seed, _ := strconv.ParseUint(string(match[1]), 10, 64)
	if out, err := m.seeds(ctx, os.Args[0], seed, 1); err != nil {
		t.Fatalf("seed %d has a violation without the mutant: %v\n%s", seed, err, out)
	}
	t.Logf("caught by seed %s: %s", match[1], match[2])
}

// seeds runs TestSeeds in a test binary.
func (m *sourceMutant) seeds(ctx context.Context, binary string, first uint64, n int) ([]byte,
	error) {
	command := exec.CommandContext(ctx, binary, "-test.run=^TestSeeds$", "-sim.first",
		fmt.Sprintf("-sim.seed=%d", first), fmt.Sprintf("-sim.seeds=%d", n),
		"-sim.mutant="+m.name)
	command.Env = append(os.Environ(), mutantVariable+"="+m.name)
	return command.CombinedOutput()
}
