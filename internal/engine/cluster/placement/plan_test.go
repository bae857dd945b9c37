package placement

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
)

// parseCluster builds a cluster. nodes has one word per member, starting at ID 1: a letter for its zone, then flags for Silent (S),
// Dead (D), leaving (L), full (F), removed (R) and a new replica ID (N). shards has one word per shard, starting at group 2: a digit
// per voter, then "+" and the learners. The first voter is the leader.
func parseCluster(nodes, shards string) Cluster {
	c := Cluster{Zones: map[uint64]string{}}
	var dead []uint64
	for i, word := range strings.Fields(nodes) {
		has := func(flags string) bool { return strings.ContainsAny(word, flags) }
		m := Member{ID: uint64(i + 1), Silent: has("SD"), Dead: has("D"), Decommissioning: has("L"), DiskFull: has("F")}
		c.Zones[m.ID] = word[:1]
		if has("N") {
			m.ID = replicaid.New(m.ID, 0)
		}
		if m.Dead {
			dead = append(dead, m.ID)
		}
		if !has("R") {
			c.Members = append(c.Members, m)
		}
	}
	ids := func(digits string) (list []uint64) {
		for _, digit := range digits {
			list = append(list, uint64(digit-'0'))
		}
		return list
	}
	for i, word := range strings.Fields(shards) {
		voters, learners, _ := strings.Cut(word, "+")
		s := Shard{Group: uint64(i + 2), Version: 1, Leader: ids(voters)[0], Voters: ids(voters), Learners: ids(learners)}
		c.Shards = append(c.Shards, ShardState{Shard: s, Unreached: dead})
	}
	return c
}

func formatDecision(d Decision) string {
	var words []string
	for _, s := range d.Steps {
		word := fmt.Sprintf("%d:+%d-%d", s.Group, replicaid.Member(s.Add), replicaid.Member(s.Remove))
		words = append(words, strings.NewReplacer("+0", "", "-0", "").Replace(word))
	}
	if d.PausedBy != nil {
		words = append(words, fmt.Sprint("paused", d.PausedBy))
	}
	if d.NoTarget != nil {
		words = append(words, fmt.Sprint("stuck", d.NoTarget))
	}
	return strings.Join(words, " ")
}

func TestPlan(t *testing.T) {
	for _, test := range []struct {
		name, nodes, shards, want string
		editFirst                 func(*ShardState)
	}{
		{"replica counts differ by one", "a a a a", "123", "", nil},
		{"one replica at a time", "a a a a", "123 123 123 123", "2:+4", nil},
		{"swap does not remove the leader", "a a a a", "123+4 123", "2:+4-2", nil},
		{"swap keeps zone spread", "a b c a", "123+4 123", "2:+4-1", nil},
		{"full disk", "a a a aF", "123 123", "", nil},
		{"zone spread has priority over replica counts", "a a b c", "123", "2:+4", nil},
		{"silent node pauses zone spreading", "a a bS c", "123", "paused[3]", nil},
		{"pause keeps the learner", "a a aS a", "123+4 123", "paused[3]", nil},
		{"replacement is not paused", "a a aD a aS", "123", "2:+4 paused[5]", nil},
		{"dead node is reachable from the leader", "a a aD a", "123", "paused[3]", func(s *ShardState) { s.Unreached = nil }},
		{"zone outage", "a b cD a", "123", "stuck[2]", nil},
		{"zone decommissioned", "a b cL a", "123", "2:+4", nil},
		{"waits for the better zone", "a b cL a c", "123 123", "2:+5", nil},
		{"removed member", "a a aR a", "123+4", "2:+4-3", nil},
		{"lost disk", "a aL aN", "123", "2:+3", nil},
		{"dead voter is replaced before a decommissioning one", "a aL aD a", "123+4", "2:+4-3", nil},
		{"learner on a leaving node", "a a a aL", "123+4 123", "2:-4", nil},
		{"learner on a removed node", "a a a aR", "123+4 123", "2:-4", nil},
		{"obsolete learner", "a a a aN", "123+4", "2:-4", nil},
		{"two planners chose one node", "a a a a", "123+4 123+4 123", "2:+4-2 3:-4", nil},
		{"learner in the wrong zone", "a b cD a c", "123+4", "2:-4", nil},
		{"silent learner blocks repair", "a a aD aS a", "123+4", "2:-4 paused[4]", nil},
		{"learner occupies the target", "a b c c cD", "123+4 123 123 125", "2:-4", nil},
		{"stalled learner", "a a aD a a", "123+4", "2:-4", func(s *ShardState) { s.Stalled = true }},
		{"failed target is avoided", "a a aD a a", "123", "2:+5", func(s *ShardState) { s.Failed = []uint64{4} }},
		{"least recently failed target is retried", "a a aD a a", "123", "2:+5", func(s *ShardState) { s.Failed = []uint64{5, 4} }},
		{"step in flight", "a a aD a a", "123", "2:+5", func(s *ShardState) { s.Move = Move{3, 5} }},
		{"no quorum", "a a aD a", "123+4 123", "3:+4", func(s *ShardState) { s.Unavailable = true }},
		{"joint configuration", "a a aD a", "123", "", func(s *ShardState) { s.Outgoing = []uint64{1, 3, 4} }},
	} {
		c := parseCluster(test.nodes, test.shards)
		if test.editFirst != nil {
			test.editFirst(&c.Shards[0])
		}
		if got := formatDecision(Plan(c)); got != test.want {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}
}

// In each case, the first shard has no quorum and lists the previous replicas of the nodes with new disks.
func TestPlanWithUnavailableShardAndReplacedDisks(t *testing.T) {
	for _, test := range []struct{ name, nodes, shards, want string }{
		{"no balancing", "aN aN a a a", "312 345 345 345", ""},
		{"no zone spreading", "aN bN c c c", "312 345", ""},
		{"new disk replaces its node's old replica", "aN bN c d d", "312 341 342", "3:+1 4:+2"},
		{"new disk replaces no other voter", "aN aN a a aD", "312 345", "stuck[3]"},
		{"other nodes still receive replicas", "aN aN a a aD a", "312 345", "3:+6"},
		{"other new disks still receive replicas", "aN aN a a a aN", "312 345 345", "3:+6"},
	} {
		c := parseCluster(test.nodes, test.shards)
		c.Shards[0].Unavailable = true
		if got := formatDecision(Plan(c)); got != test.want {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}

	c := parseCluster("aN aN aN a a a a", "123 456 456")
	c.Shards[0] = ShardState{}
	if got := formatDecision(Plan(c)); got != "3:+7" {
		t.Errorf("unknown shard: got %q, want a move to the node that kept its disk", got)
	}
}

func TestPlanKeepsTheVotersOfAReturnedDisk(t *testing.T) {
	c := parseCluster("a a aNS a", "123")
	c.Members[2].Returned = 3
	if got := Plan(c).Steps; len(got) > 0 {
		t.Errorf("got steps %+v, want none", got)
	}
}

func TestStepCheck(t *testing.T) {
	next := replicaid.New(3, 0)
	for _, test := range []struct {
		add, remove uint64
		learners    []uint64
		valid       bool
	}{
		{4, 0, nil, true}, {3, 0, nil, false}, {5, 0, []uint64{4}, false},
		{0, 4, []uint64{4}, true}, {0, 3, nil, false}, {0, 0, nil, false},
		{4, 1, []uint64{4}, true}, {4, 1, nil, false}, {4, 5, []uint64{4}, false},
		{next, 3, []uint64{next}, true}, {next, 2, []uint64{next}, false},
	} {
		if err := (Step{Add: test.add, Remove: test.remove}).Check([]uint64{1, 2, 3}, test.learners, 3); (err == nil) != test.valid {
			t.Errorf("%+v: got %v", test, err)
		}
	}
}

func zonesOf(c Cluster, voters []uint64) int {
	zones := map[string]bool{}
	for _, id := range voters {
		zones[c.Zones[replicaid.Member(id)]] = true
	}
	return len(zones)
}

// converge applies plans until no steps remain, and drops half of the steps. It returns the number of swaps.
func converge(t *testing.T, c Cluster, random *rand.Rand) (swaps int) {
	t.Helper()
	seen := map[string]bool{}
	for range 1000 {
		d := Plan(c)
		if len(d.Steps) == 0 {
			return swaps
		}
		for i := range c.Shards {
			c.Shards[i].Move = d.Moves[c.Shards[i].Group]
		}
		for _, step := range d.Steps {
			s := &c.Shards[step.Group-2]
			if err := step.Check(s.Voters, s.Learners, len(s.Voters)); err != nil {
				t.Fatal(err)
			}
			switch {
			case random.IntN(2) == 0:
			case step.Add == 0:
				s.Learners = nil
			case step.Remove == 0:
				if slices.ContainsFunc(c.Shards, func(s ShardState) bool { return slices.Contains(s.Learners, step.Add) }) {
					t.Fatalf("%+v adds a second learner to a node", step)
				}
				s.Learners = []uint64{step.Add}
			default:
				before, source := zonesOf(c, s.Voters), newPlanner(c).node(step.Remove).member
				s.Voters[slices.Index(s.Voters, step.Remove)], s.Learners = step.Add, nil
				if zonesOf(c, s.Voters) < before && source.ID != 0 && !source.Decommissioning {
					t.Fatalf("%+v reduces zone spread", step)
				}
				slices.Sort(s.Voters)
				var layout []byte
				for _, s := range c.Shards {
					layout = fmt.Append(layout, s.Voters)
				}
				if seen[string(layout)] {
					t.Fatalf("%+v returns to an earlier placement", step)
				}
				seen[string(layout)] = true
				swaps++
			}
		}
	}
	t.Fatal("the plan did not converge")
	return 0
}

func TestPlanConverges(t *testing.T) {
	for seed := range uint64(100) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			replicas, zones := 3+2*random.IntN(2), 1+random.IntN(4)
			size := replicas + random.IntN(5)
			var nodes, shards string
			for range size {
				nodes += fmt.Sprintf(" %c%c", 'a'+random.IntN(zones), "DLFRN.........."[random.IntN(15)])
			}
			for range 1 + random.IntN(16) {
				var digits string
				for _, i := range random.Perm(size) {
					digits += fmt.Sprint(i + 1)
				}
				shards += " " + digits[:replicas] + "+" + digits[replicas:min(size, replicas+random.IntN(2))]
			}
			c := parseCluster(nodes, shards)
			converge(t, c, random)

			// Once all nodes are healthy, every shard must use them and span as many zones as possible.
			c.Members = parseCluster(strings.NewReplacer("D", "", "L", "", "F", "", "R", "").Replace(nodes), "").Members
			converge(t, c, random)
			p, want := newPlanner(c), min(replicas, zonesOf(c, slices.Collect(maps.Keys(c.Zones))))
			for _, s := range c.Shards {
				hasObsolete := slices.ContainsFunc(s.Voters, func(id uint64) bool { return p.node(id).member.ID != id })
				if hasObsolete || len(s.Learners) > 0 || zonesOf(c, s.Voters) != want {
					t.Errorf("nodes%s: final shard = %+v, want no obsolete voters, no learners and full zone spread", nodes, s.Shard)
				}
			}
		})
	}
}

func TestGrowthMovesHalfOfTheReplicas(t *testing.T) {
	for _, nodes := range []string{"a a a a a a", "a b c a b c"} {
		c := parseCluster(nodes, strings.Repeat("123 ", 24))
		swaps := converge(t, c, rand.New(rand.NewPCG(1, 0)))
		// The minimum is 36 swaps. The planner is greedy, so a few replicas move twice if the nodes receive at different speeds.
		var load []int
		for _, n := range newPlanner(c).targets {
			load = append(load, n.load)
		}
		if swaps > 39 || slices.Max(load) != 12 {
			t.Errorf("%s: %d swaps led to %v, want at most 39 swaps and 12 replicas each", nodes, swaps, load)
		}
	}
}

func TestInitialNeedsNoMoves(t *testing.T) {
	for _, nodes := range []string{"a a a a a", "a a b b c c", "a a a b b b", "a a a b c d", "a b c a b c a"} {
		for _, replicas := range []int{3, 5} {
			c := parseCluster(nodes, "")
			for i, voters := range Initial(Config{Count: 24, Replicas: replicas, Zones: c.Zones}, slices.Collect(maps.Keys(c.Zones))) {
				c.Shards = append(c.Shards, ShardState{Shard: Shard{Group: uint64(i + 2), Voters: voters}})
			}
			if got := formatDecision(Plan(c)); got != "" {
				t.Errorf("%s, %d replicas: plan = %s, want no steps", nodes, replicas, got)
			}
		}
	}
}

// BenchmarkPlan plans for the largest cluster: 256 shards of 5 replicas on 32 nodes.
func BenchmarkPlan(b *testing.B) {
	for _, empty := range []int{0, 16} {
		b.Run(fmt.Sprint("empty=", empty), func(b *testing.B) {
			c := parseCluster(strings.Repeat("a ", 32), "")
			for i, voters := range Initial(Config{Count: 256, Replicas: 5}, slices.Sorted(maps.Keys(c.Zones))[empty:]) {
				c.Shards = append(c.Shards, ShardState{Shard: Shard{Group: uint64(i + 2), Leader: voters[0], Voters: voters}})
			}
			for b.Loop() {
				Plan(c)
			}
		})
	}
}
