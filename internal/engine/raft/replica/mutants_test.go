package replica_test

import (
	"bytes"
	"flag"
	"os"
	"os/exec"
	"path"
	"regexp"
	"testing"

	"github.com/connectraft/connect/internal/test/mutanttest"
)

var buildMutants = flag.Bool("replica.mutants", false, "build and run the mutants")

// mutants are bugs that are injected by replacing source text at build time. The files on disk do not change.
var mutants = []struct {
	name     string
	caughtBy string // a test of this package, or DIRECTORY/TEST
	edits    []mutanttest.Edit
}{
	{"a vote is sent before it is durable", "TestMistake01AcknowledgeBeforeDurable", sendEarly("MsgVoteResp")},
	{"a vote rejection reads its term from the on-disk log", "TestCommitHintIgnoresOverwrittenEntry",
		[]mutanttest.Edit{{"hint.go", "if committed := r.acks.queuedForApply; committed.term != 0 {",
			"if term, err := r.config.Storage.Term(r.commit); err == nil && term != 0 {\n" +
				"		committed := position{r.commit, term}"}}},
	{"an empty member responds to the poll before a change", "TestEmptyMemberDoesNotCountTowardChangeQuorum",
		[]mutanttest.Edit{{"empty.go", "if pollID(m) != 0 {", "if false {"}}},
	{"a change is applied before its commit index is durable", "TestRemovalIsDurableBeforeItIsApplied",
		[]mutanttest.Edit{{"ready.go", "len(r.committed) > 0 && r.members.unsyncedChanges == 0", "len(r.committed) > 0"}}},
	{"entries are acknowledged before they are durable", "TestMistake01AcknowledgeBeforeDurable", sendEarly("MsgAppResp")},
	{"a leader that lacks committed entries is not compared", "TestLeaderThatLacksCommittedEntriesIsNoticed",
		[]mutanttest.Edit{{"compare.go", "if m.GetTerm() == r.terms.last() || m.GetTerm() < r.term {",
			"if r.config.Group != 0 {"}}},
	{"the comparison with a leader is acknowledged before the log is durable", "TestFollowerComparesWhatANewLeaderSendsAgain",
		[]mutanttest.Edit{{"compare.go", "	sendAfterSync(r.compared, out)", "	out.Messages = append(out.Messages, r.compared...)"}}},
	{"a transfer does not end the lease", "TestNoStaleReadsUnderTheLease", []mutanttest.Edit{
		{"transfer.go", "	r.reads.revoke()\n", ""},
		{"lease.go", " || status.LeadTransferee != raft.None ||\n		r.forcedTerm == lease.term ||", " ||"}}},
	{"a follower that suspects the leader ignores its lease", "TestSuspicionDoesNotShortenLease",
		[]mutanttest.Edit{{"lease.go", "return r.promiseTicks == 0 && !hasLiveLeader", "return !hasLiveLeader"}}},
	{"the clock stops during a suspension", "TestSuspendedLeaderAnswersNothingOld",
		[]mutanttest.Edit{{"../../clocks/clock.go", "Elapsed: r.Mono + e.leaped", "Elapsed: r.Mono"}}},
	{"a ReadIndex round confirms later reads", "TestEarlierRoundConfirmsNoLaterRead",
		[]mutanttest.Edit{{"reads.go", "Reads: r.takeOpen(at + 1)", "Reads: r.takeOpen(len(r.open))"}}},
	{"only the last open round requests a lease", "TestLaterRoundInheritsLeaseRequest",
		[]mutanttest.Edit{{"reads.go", "return slices.ContainsFunc(r.open, func(o openRound) bool { return o.grantsLease })",
			"return len(r.open) > 0 && r.open[len(r.open)-1].grantsLease"}}},

	// These are safety bugs in the layers between the core and a client.
	{"an empty replica with a reusable ID votes", "../drive/TestEmptyReplicaVotesOnlyWithAUniqueID",
		[]mutanttest.Edit{{"../drive/confirmvoters.go", " || n.Member > replicaid.RandomMemberMax", ""}}},
	{"key eviction depends on response sizes", "../apply/TestReplicasAgreeAcrossEvictionPolicyChange",
		[]mutanttest.Edit{{"../apply/keytables.go", "cmp.Compare(b.old.count, a.old.count)", "cmp.Compare(b.old.bytes, a.old.bytes)"}}},
	{"a rejected retry hides an unknown outcome", "../../../../server/internal/request/backend/TestRejectedRetryKeepsAnUnknownOutcome",
		[]mutanttest.Edit{{"../../../../server/internal/request/backend/retry.go", "case uncertain != nil:", "case uncertain != nil && false:"}}},
	{"a moved write counts as not sent", "../../../../client/TestMovedWriteIsAppliedOnce",
		[]mutanttest.Edit{{"../../../../client/call.go", "return a.failed(err, mayBeApplied(reply, err))",
			"_, wasMoved := errors.AsType[movedTo](err)\nreturn a.failed(err, !wasMoved && mayBeApplied(reply, err))"}}},
	{"a write's term is checked only at admission", "../../../test/shards/TestClientHistories", []mutanttest.Edit{
		{"../drive/call.go", "Check(c *Call, command bool) error {", "Check(c *Call, command bool) error {\n" +
			"if c.Term != 0 && (c.hasStaleTerm() || !g.IsLeader()) { return &NotLeaderError{} }"},
		{"../drive/call.go", " || c.Term != 0 ||", " ||"},
		{"../drive/call.go", "if c.hasStaleTerm() {", "if false {"}}},
	{"a follower retries throttled writes out of order", "../../../test/shards/TestClientHistories",
		[]mutanttest.Edit{{"../drive/forward.go", "case c.Retry && retryable:",
			"case c.Retry && retryable, repliedError(reply) == ErrOverloaded:"}}},
}

// sendEarly returns edits that send responses of the given kind without waiting for the fsync.
func sendEarly(kind string) []mutanttest.Edit {
	return []mutanttest.Edit{{"ready.go", "	for _, m := range a.Responses {\n		r.attachCommittedPosition(m)\n		r.markIfWatched(m)\n		r.attachBacklog(m)\n	}\n",
		"	var late []*pb.Message\n	for _, m := range a.Responses {\n		r.attachCommittedPosition(m)\n		r.markIfWatched(m)\n		r.attachBacklog(m)\n" +
			"		if m.GetType() == pb." + kind + " {\n			r.out.Messages = append(r.out.Messages, m)\n" +
			"		} else {\n			late = append(late, m)\n		}\n	}\n	a.Responses = late\n"}}
}

// TestMutantsAreCaught requires that each mutant fails its test, which passes without the mutant.
func TestMutantsAreCaught(t *testing.T) {
	for _, m := range mutants {
		t.Run(m.name, func(t *testing.T) {
			source := mutanttest.Of(t, ".", m.edits) // fails if the text to replace has changed
			if !*buildMutants {
				return // the rest runs with -replica.mutants
			}
			dir, test := path.Split(m.caughtBy)
			original := os.Args[0]
			if dir != "" {
				original = mutanttest.Source{}.Build(t, dir)
			}
			run := func(binary string) ([]byte, error) {
				return exec.CommandContext(t.Context(), binary, "-test.run=^"+test+"$").CombinedOutput()
			}
			if out, err := run(original); err != nil {
				t.Fatalf("%s fails without the mutant: %v\n%s", m.caughtBy, err, out)
			}
			out, err := run(source.Build(t, dir))
			if !bytes.Contains(out, []byte("--- FAIL: "+test)) {
				t.Fatalf("%s does not catch the mutant: %v\n%s", m.caughtBy, err, out)
			}
			t.Logf("caught: %s", firstMessage.Find(out))
		})
	}
}

// firstMessage finds the first message of a test or of the history checker.
var firstMessage = regexp.MustCompile(`(\w+_test|history)\.go:\d+: .*`)
