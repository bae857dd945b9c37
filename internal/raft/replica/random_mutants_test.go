package replica_test

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"testing"

	"github.com/connectraft/connect/internal/test/mutanttest"
)

// randomMutant is a fault of the product: text in a file that is replaced. It is compiled into a test binary of its
// own; the files stay as they are.
type randomMutant struct {
	name     string
	troubles string // that find it
	seeds    int    // among which one does
	edits    []mutanttest.Edit
}

// randomMutants begins with one that is found soon: it is tried in every run.
var randomMutants = []randomMutant{
	{"a vote leaves before it is durable", "power cuts", 20, sendEarly("MsgVoteResp")},
	{"a refused vote names the term that the log on disk has", "slow disks,partitions,transfers", 2000,
		[]mutanttest.Edit{{"hint.go", "if committed := r.acks.queuedForApply; committed.term != 0 {",
			"if term, err := r.config.Storage.Term(r.commit); err == nil && term != 0 {\n" +
				"		committed := position{r.commit, term}"}}},
	{"an empty member answers the question before a change", "changes of members,long transfers", 500,
		[]mutanttest.Edit{{"empty.go", "if pollID(m) != 0 {", "if false {"}}},
	{"a change is applied before its commit index is durable", "power cuts,changes of members", 100,
		[]mutanttest.Edit{{"ready.go", "len(r.committed) > 0 && r.members.unsyncedChanges == 0", "len(r.committed) > 0"}}},
	{"entries are acknowledged before they are durable", "power cuts", 20, sendEarly("MsgAppResp")},
	{"a leader that lacks committed entries is not compared", "partitions,power cuts,unseen losses", 500,
		[]mutanttest.Edit{{"compare.go", "if m.GetTerm() == r.terms.last() || m.GetTerm() < r.term {",
			"if r.config.Group != 0 {"}}},
	{"the comparison with a leader is answered before the log is durable", "partitions,slow disks,transfers", 2000,
		[]mutanttest.Edit{{"compare.go", "	sendAfterSync(r.compared, out)", "	out.Messages = append(out.Messages, r.compared...)"}}},
	{"a transfer does not end the lease", "partitions,transfers", 200, []mutanttest.Edit{
		{"transfer.go", "	r.reads.revoke()\n", ""},
		{"lease.go", " || status.LeadTransferee != raft.None ||\n		r.forcedTerm == lease.term ||", " ||"}}},
	{"a suspicion ends the promise", "partitions", 2000,
		[]mutanttest.Edit{{"lease.go", "return r.promiseTicks == 0 && !hasLiveLeader", "return !hasLiveLeader"}}},
	{"the clock stands still during a suspension", "partitions,suspensions", 200,
		[]mutanttest.Edit{{"../clocks/clock.go", "Elapsed: r.Mono + e.leaped", "Elapsed: r.Mono"}}},
}

// sendEarly has a response leave with the messages that wait for nothing.
func sendEarly(kind string) []mutanttest.Edit {
	return []mutanttest.Edit{{"ready.go", "	for _, m := range a.Responses {\n		r.attachCommittedPosition(m)\n		r.markIfWatched(m)\n	}\n",
		"	var late []*pb.Message\n	for _, m := range a.Responses {\n		r.attachCommittedPosition(m)\n		r.markIfWatched(m)\n" +
			"		if m.GetType() == pb." + kind + " {\n			r.out.Messages = append(r.out.Messages, m)\n" +
			"		} else {\n			late = append(late, m)\n		}\n	}\n	a.Responses = late\n"}}
}

// TestRandomFindsMutants shows that TestRandom would find faults like these.
func TestRandomFindsMutants(t *testing.T) {
	for _, m := range randomMutants {
		t.Run(m.name, func(t *testing.T) {
			t.Parallel() // each is processes of its own
			changed := mutanttest.Of(t, ".", m.edits)
			if !*randomFlags.mutants {
				t.Skip("only its place in the source was looked for: -random.mutants builds it")
			}
			m.find(t, changed)
		})
	}
}

var randomSeedSaid = regexp.MustCompile(`seed (\d+): (.*)`)

func (m *randomMutant) find(t *testing.T, changed mutanttest.Source) {
	out, err := m.try(t, changed.Build(t), "1", m.seeds)
	said := randomSeedSaid.FindSubmatch(out)
	if err == nil || said == nil {
		t.Fatalf("nothing found in %d seeds: %v\n%s", m.seeds, err, out)
	}
	t.Logf("seed %s: %s", said[1], said[2])
	if out, err := m.try(t, os.Args[0], string(said[1]), 1); err != nil {
		t.Errorf("seed %s finds something without the mutant: %v\n%s", said[1], err, out)
	}
}

func (m *randomMutant) try(t *testing.T, binary, seed string, seeds int) ([]byte, error) {
	return exec.CommandContext(t.Context(), binary, "-test.run=^TestRandom$", "-random.seed="+seed,
		fmt.Sprintf("-random.seeds=%d", seeds), "-random.troubles="+m.troubles).CombinedOutput()
}
