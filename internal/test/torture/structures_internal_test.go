package torture

import (
	"context"
	"flag"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
)

var kills = flag.Int("torture.kills", 1, "how many leaders TestStructuresSurviveLeaderKills kills")

// TestStructuresSurviveLeaderKills kills leaders while clients use scripts and blocking commands, and checks their histories.
func TestStructuresSurviveLeaderKills(t *testing.T) {
	fulltest.Only(t)
	f, dir := &findings{}, t.TempDir()
	c, err := newCluster(dir, proctest.Build(t, "../../../example/kv"), 3, rand.New(rand.NewPCG(rand.Uint64(), 1)), f)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(err)
	defer func() { must(c.close()) }()
	must(c.startAll())
	var s instances
	var clients sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer clients.Wait()
	defer stop()
	s.start(ctx, &clients, c.Nodes, clock{time.Now()})
	for killed := 0; ; killed++ {
		must(c.awaitReady(ctx, waittest.Timeout))
		before := s.changes()
		proctest.Within(t, waittest.Timeout, "each kind of operation succeeds", func() bool {
			now := s.changes()
			return !slices.ContainsFunc(mutatingKinds, func(k kind) bool { return now[k] < before[k]+3 })
		})
		if killed == *kills {
			break
		}
		leader, _, err := c.awaitLeader(ctx)
		must(err)
		kill(leader)
		must(leader.start())
	}
	stop()
	clients.Wait()
	t.Log(s.check(dir, f))
	if violations, doubts := f.lists(); f.verdict() != Valid {
		t.Error(violations, doubts)
	}
}

// TestStructureViolationsAreDetected checks single-client histories, written as "kind arguments = reply", whose last reply is wrong.
func TestStructureViolationsAreDetected(t *testing.T) {
	for name, test := range map[string]struct {
		of    int
		steps []string
	}{
		"a partial script":          {0, []string{"swap  a = 1", "get = a "}},
		"a lost swap":               {0, []string{"swap  a = 1", "swap a b = 1", "swap a c = 1"}},
		"two holders":               {1, []string{"acquire a = a 1", "acquire b = b 2"}},
		"a script run twice":        {1, []string{"acquire a = ?", "release a = 1", "acquire b = b 3"}},
		"a lost job":                {2, []string{"push a = 1", "claim = a", "take = "}},
		"a job taken twice":         {2, []string{"push a = 1", "take = k:jobs a", "claim = a"}},
		"one take removes two jobs": {2, []string{"push a = 1", "push b = 2", "take = ?", "take = "}},
	} {
		k := &key{name: "k", structure: &structures[test.of]}
		for i, step := range test.steps {
			call, response, _ := strings.Cut(step, " = ")
			what, args, _ := strings.Cut(call, " ")
			o := operation{Key: "k", Kind: kind(what), Args: args, Value: response, Outcome: applied, Call: int64(2 * i), Return: int64(2*i + 1)}
			if response == "?" {
				o.Outcome, o.Return = unknown, never
			}
			k.history = append(k.history, o)
			f := &findings{}
			if checkHistories([]*key{k}, false, t.TempDir(), f); (f.verdict() == Violation) != (i == len(test.steps)-1) {
				t.Errorf("%s: verdict = %v after %q, want a violation after the last step and none before", name, f.verdict(), step)
			}
		}
	}
}
