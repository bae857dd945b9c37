package main

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/example/tally/ballot"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

func TestMain(m *testing.M) { proctest.Main(m) }

func TestDeterminism(t *testing.T) {
	apply, _ := statemachine.Methods(newTally)
	smtest.Check(t, newTally, func(r *rand.Rand) (statemachine.Request, error) {
		return apply.With(ballot.Vote{Name: fmt.Sprint(r.IntN(5))})
	})
}

func TestRestoreReplacesInitialValues(t *testing.T) {
	var snapshot bytes.Buffer
	if err := newTally().Snapshot(&snapshot); err != nil {
		t.Fatal(err)
	}
	tally := &Tally{votes: map[string]int{"ann": 1}}
	if err := tally.Restore(&snapshot); err != nil || tally.votes == nil || len(tally.votes) > 0 {
		t.Errorf("Restore returned %v and left %#v, want an empty map", err, tally.votes)
	}
}

func TestHashCoversNamesAndVotes(t *testing.T) {
	seen := map[uint64]bool{0: true}
	for _, votes := range []map[string]int{{}, {"ann": 1}, {"bob": 1}, {"ann": 1, "bob": 2}, {"ann": 2, "bob": 1}} {
		hash := (&Tally{votes}).Hash()
		if seen[hash] {
			t.Errorf("the hash of %v is %d, which is 0 or that of another state", votes, hash)
		}
		seen[hash] = true
	}
}

// vote casts a vote, and checks the count that the write and a following read return.
func vote(t *testing.T, c *client.Client, want int) {
	t.Helper()
	ctx := t.Context()
	tally := client.For[ballot.Vote, int](c)
	votes, err := tally.Apply(ctx, ballot.Vote{Name: "ann"})
	if votes != want || err != nil {
		t.Fatalf("Apply returned %d, %v, want %d", votes, err, want)
	}
	if votes, err := tally.Query(ctx, ballot.Vote{Name: "ann"}); votes != want || err != nil {
		t.Fatalf("Query returned %d, %v, want %d", votes, err, want)
	}
}

func TestFailover(t *testing.T) {
	t.Parallel()
	cluster := smtest.NewCluster(t, server.New(newTally), 3)
	vote(t, cluster.Client(), 1)
	cluster.Kill(cluster.Leader())
	vote(t, cluster.Client(), 2)
}

func TestRecoveryAndTools(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	binary, operator := proctest.Build(t, "."), proctest.NewOperator(t, "../../cmd/connect")
	cluster := proctest.New(t, binary, 1, "")
	node := cluster.Nodes[0]
	voteWhenReady := func(want int) {
		t.Helper()
		cluster.Ready()
		c, err := client.Open(client.Options{Addresses: []string{node.Client}, Timeout: waittest.Max})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		vote(t, c, want)
	}
	cluster.StartAll()
	voteWhenReady(1)
	operator.Run("snapshot 1 --config", cluster.Config)
	voteWhenReady(2)
	voteWhenReady(3)
	cluster.Kill(node)
	cluster.Start(node)
	voteWhenReady(4)
	recovered := regexp.MustCompile(`replaying the WAL.*snapshot_index\W+[1-9]\d*\W+entries\W+[1-9]`)
	cluster.Await("the log to report the recovery", func() bool {
		log, _ := os.ReadFile(node.Log)
		return recovered.Match(log)
	})

	operator.Run("status --wait --config", cluster.Config)
	if code, out := operator.Try("state --config", cluster.Config); code == 0 || !strings.Contains(out, "its own Snapshot") {
		t.Errorf("connect state exited with %d: %s", code, out)
	}
	out := operator.Run("upgrade check", binary, "--config", cluster.Config)
	if !strings.Contains(out, "not checked") || strings.Contains(out, "will start") || strings.Contains(out, "remains possible") {
		t.Errorf("connect upgrade check did not report compatibility as unchecked: %s", out)
	}
	backup := filepath.Join(t.TempDir(), "backup")
	operator.Run("backup --output", backup, "--config", cluster.Config)
	cluster.Restore(operator, backup)
	voteWhenReady(5)
	operator.Run("snapshot 1 --config", cluster.Config) // replay omits the last entries unless they are known to be committed
	cluster.Kill(node)
	if out := operator.Run("replay", binary, node.Dir, "query ann"); !regexp.MustCompile(`(?m)^5$`).MatchString(out) {
		t.Errorf("connect replay printed %q, want 5", out)
	}
}
