package recovery_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/operate/recovery"
)

// survivor returns a stopped member whose logs of groups 1, 2, … end at the given positions.
func survivor(id uint64, voters []uint64, ends ...recovery.Position) *recovery.Survivor {
	s := &recovery.Survivor{ID: replicaid.Member(id), ReplicaID: id, Cluster: "test", Dir: fmt.Sprint("data/", id),
		Groups: map[uint64]*recovery.Group{}}
	for i, last := range ends {
		s.Groups[uint64(i+1)] = &recovery.Group{Last: last, Term: last.Term, Commit: last.Index - 1,
			State: recovery.Members(voters, nil, nil)}
	}
	return s
}

func with(s *recovery.Survivor, change func(*recovery.Survivor)) *recovery.Survivor {
	change(s)
	return s
}

func at(term, index uint64) recovery.Position { return recovery.Position{Term: term, Index: index} }

func running(leader uint64) func(*recovery.Survivor) {
	return func(s *recovery.Survivor) {
		s.ReplicaID, s.Dir, s.Admin = 0, "", "127.0.0.1:1"
		s.Groups[1].Leader = leader
	}
}

func TestAssessSelectsNewestLog(t *testing.T) {
	five, three, later := []uint64{1, 2, 3, 4, 5}, []uint64{1, 2, 3}, generation.New("")
	newTwo := replicaid.New(2, 1<<40)
	rejoined := []uint64{1, newTwo, 3}
	for _, c := range []struct {
		name      string
		survivors []*recovery.Survivor
		best      []uint64 // by group
		target    uint64   // 0 = none
		objection string   // a substring of the expected objections
	}{
		{"the longer log of the same term", []*recovery.Survivor{survivor(1, five, at(2, 9)), survivor(2, five, at(2, 10))},
			[]uint64{2}, 2, ""},
		{"a later term beats a longer log", []*recovery.Survivor{survivor(1, five, at(3, 9)), survivor(2, five, at(2, 10))},
			[]uint64{1}, 1, ""},
		{"newest logs on different survivors", []*recovery.Survivor{survivor(1, five, at(2, 9), at(2, 9), at(2, 9)),
			survivor(2, five, at(2, 8), at(2, 10), at(2, 10))}, []uint64{1, 2, 2}, 2, ""},
		{"one survivor has all the newest logs", []*recovery.Survivor{survivor(1, five, at(2, 9), at(2, 9)),
			survivor(2, five, at(2, 10), at(2, 9))}, []uint64{2, 2}, 2, ""},
		{"an interrupted recovery keeps its target", []*recovery.Survivor{survivor(1, five, at(2, 10)),
			with(survivor(2, five, at(2, 9)), func(s *recovery.Survivor) { s.Interrupted = true })}, []uint64{1}, 2, ""},
		{"a quorum of directories", []*recovery.Survivor{survivor(1, three, at(2, 9)), survivor(2, three, at(2, 10))},
			[]uint64{2}, 2, "a quorum has survived: start members 1 2"},
		{"a quorum with a corrupted log", []*recovery.Survivor{survivor(1, three, at(2, 9)),
			with(survivor(2, three, at(2, 10)), func(s *recovery.Survivor) { s.Groups[1].Corruption = "lost its end" })},
			[]uint64{2}, 2, ""},
		{"a quorum in one of two groups", []*recovery.Survivor{survivor(1, []uint64{1}, at(2, 9)),
			survivor(2, three, at(2, 9), at(2, 9))}, []uint64{2, 2}, 2, ""},
		{"a quorum with a rejoined replica", []*recovery.Survivor{survivor(1, rejoined, at(2, 9)), survivor(newTwo, rejoined, at(2, 10))},
			[]uint64{2}, 2, "a quorum has survived: start members 1 2 with"},
		{"a quorum with a running rejoined replica", []*recovery.Survivor{survivor(1, rejoined, at(2, 10)),
			with(survivor(2, three, at(2, 9)), running(0))}, []uint64{1}, 1, "a quorum has survived"},
		{"a rejoined replica that has no vote yet", []*recovery.Survivor{survivor(1, three, at(2, 10)), survivor(newTwo, three, at(2, 9))},
			[]uint64{1}, 1, ""},
		{"a replica that was replaced", []*recovery.Survivor{survivor(1, rejoined, at(2, 10)), survivor(2, three, at(2, 9))},
			[]uint64{1}, 1, ""},
		{"a leader exists", []*recovery.Survivor{survivor(1, three, at(2, 9)), with(survivor(2, three, at(2, 10)), running(3))},
			[]uint64{2}, 1, "group 1 has a leader, member 3"},
		{"a running member with a newer log", []*recovery.Survivor{survivor(1, five, at(2, 9)),
			with(survivor(2, five, at(2, 10)), running(0))}, []uint64{2}, 1, "member 2, running at 127.0.0.1:1, has the newest log"},
		{"a running member with an older log", []*recovery.Survivor{survivor(1, five, at(2, 10)),
			with(survivor(2, five, at(2, 9)), running(0))}, []uint64{1}, 1, ""},
		{"only a running member", []*recovery.Survivor{with(survivor(2, three, at(2, 9)), running(0))},
			[]uint64{2}, 0, "stop it and pass its data directory"},
		{"a compacted log without a snapshot", []*recovery.Survivor{survivor(1, five, at(2, 8)),
			with(survivor(2, five, at(2, 9)), func(s *recovery.Survivor) { s.Groups[1].Unusable = "no snapshot" })},
			[]uint64{1}, 1, ""},
		{"an earlier generation", []*recovery.Survivor{survivor(1, three, at(9, 99)),
			with(survivor(2, []uint64{2}, at(2, 9)), func(s *recovery.Survivor) { s.Generation = later })}, []uint64{2}, 2, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			for range 2 { // in both orders
				v, err := recovery.Assess(c.survivors)
				if err != nil {
					t.Fatal(err)
				}
				var best []uint64
				for _, g := range v.Groups {
					best = append(best, g.Best.ID)
				}
				target := uint64(0)
				if v.Target != nil {
					target = v.Target.ID
				}
				reasons := strings.Join(v.Objections, "; ")
				if !slices.Equal(best, c.best) || target != c.target || (reasons == "") != (c.objection == "") ||
					!strings.Contains(reasons, c.objection) {
					t.Errorf("best %d, target %d, objections %q; want %d, %d, %q", best, target, reasons, c.best, c.target, c.objection)
				}
				slices.Reverse(c.survivors)
			}
		})
	}
}

// TestRepeatedRecoveryKeepsLearners repeats a recovery after learners have joined. Their directories must not be archived.
func TestRepeatedRecoveryKeepsLearners(t *testing.T) {
	learner := func(s *recovery.Survivor) { s.Groups[1].State = recovery.Members([]uint64{1}, nil, []uint64{4}) }
	v, err := recovery.Assess([]*recovery.Survivor{with(survivor(1, nil, at(2, 9)), learner),
		with(survivor(4, nil, at(2, 9)), learner), with(survivor(5, nil, at(2, 8)), learner)})
	if err != nil {
		t.Fatal(err)
	}
	if !v.Done || len(v.Sources) != 1 || v.Sources[0].ID != 5 {
		t.Errorf("Done = %t with %d directories to archive, want only that of the removed member 5", v.Done, len(v.Sources))
	}
}

func TestAssessRejectsInconsistentSurvivors(t *testing.T) {
	three := []uint64{1, 2, 3}
	for want, survivors := range map[string][]*recovery.Survivor{
		"belongs to cluster": {survivor(1, three, at(2, 9)),
			with(survivor(2, three, at(2, 9)), func(s *recovery.Survivor) { s.Cluster = "other" })},
		"both belong to member 1": {survivor(1, three, at(2, 9)),
			with(survivor(1, three, at(2, 8)), func(s *recovery.Survivor) { s.Dir = "copy" })},
		"has committed entry 9": {survivor(1, three, at(2, 10)), survivor(2, three, at(3, 8))},
	} {
		if _, err := recovery.Assess(survivors); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Assess = %v, want %q", err, want)
		}
	}
}
