package overview_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/engine/applyerror"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

// loseReplicas makes members rejoin group 1 with new disks, while the shard still lists their old replicas.
func loseReplicas(responses []overview.Response, members ...uint64) {
	for _, a := range responses {
		a.Status.Sharding.Shards[0].Lost = members
		if slices.Contains(members, a.Member.ID) {
			a.Status.Sharding.Stored = nil
		}
	}
}

func stopMember(a *overview.Response) { a.Status, a.Err = nil, errors.New("connection refused") }

// Each case changes a healthy cluster of seven members with one shard on members 1 to 3.
func TestAdviceInShardedClusters(t *testing.T) {
	loseQuorum := func(responses []overview.Response) { responses[2].Status.Sharding.Stored[0].Ready = false }
	for _, test := range []struct {
		name         string
		edit         func(responses []overview.Response)
		want, reject []string
	}{
		{"one lost replica", func(responses []overview.Response) { loseReplicas(responses, 1) },
			[]string{"await replacement", "not ready yet"}, []string{"connect recover"}},
		{"two lost replicas", func(responses []overview.Response) {
			loseReplicas(responses, 1, 2)
			loseQuorum(responses)
		}, []string{"on members 1 2 are lost", "connect recover DIR"}, []string{"await replacement", "--wait", "start the missing"}},
		{"two new disks", func(responses []overview.Response) {
			for _, a := range responses[:2] {
				a.Status.Sharding, a.Status.NewDisk, a.Status.State = nil, true, admin.StateRefused
				a.Status.Groups = []admin.Group{{Group: 1, NewDisk: true}}
			}
			loseQuorum(responses)
		}, []string{"on members 1 2 are lost"}, []string{"automatically", "member replace", "--wait"}},
		{"two members down", func(responses []overview.Response) {
			stopMember(&responses[0])
			stopMember(&responses[1])
			loseQuorum(responses)
		}, []string{"start the missing members"}, []string{"empty directory", "Replace a machine", "are lost"}},
		{"deleted log while a replica is lost", func(responses []overview.Response) {
			loseReplicas(responses, 1)
			responses[1].Status.Files.LogDeleted = true
		}, []string{"repair member 1 first"}, []string{"Otherwise restart the member"}},
		{"deleted log while a learner is down", func(responses []overview.Response) {
			for _, a := range responses {
				m := &a.Group(1).Membership
				m.Learners, m.Voters = m.Voters[5:6], append(slices.Clone(m.Voters[:5]), m.Voters[6])
			}
			stopMember(&responses[5])
			responses[1].Status.Files.LogDeleted = true
		}, []string{"Otherwise restart the member"}, []string{"repair member 6"}},
		{"panic on all replicas", func(responses []overview.Response) {
			for _, a := range responses[:3] {
				a.Status.Stop = &admin.Stop{Group: 2, Reason: "panic in the state machine", Cause: applyerror.Panic}
			}
		}, []string{"would replay the log and panic again"}, []string{"Restart the node"}},
		{"all replicas short of space", func(responses []overview.Response) {
			for _, a := range responses[:3] {
				a.Status.Disk.Shortage = admin.ShortageNoCommands
			}
			responses[0].Status.Summary.Leading = 1
		}, []string{"writes are rejected. "}, []string{"another member is the leader"}},
	} {
		responses := shardedResponses(7)
		test.edit(responses)
		rows := overview.Rows(responses, 1)
		text := ""
		for _, r := range rows {
			text += r.Error + "\n"
		}
		for _, a := range overview.Next(responses, rows, 1) {
			text += a.Lines("") + "\n"
		}
		for _, phrase := range slices.Concat(test.want, test.reject) {
			if isWanted := slices.Contains(test.want, phrase); strings.Contains(text, phrase) != isWanted {
				t.Errorf("%s: want Contains(output, %q) = %v, got output:\n%s", test.name, phrase, isWanted, text)
			}
		}
	}
}

func TestFaultToleranceOfShards(t *testing.T) {
	for _, test := range []struct {
		name string
		edit func(a *overview.Response) // changes member 2
		want string
	}{
		{"healthy", func(*overview.Response) {}, "ok, spare 1, needed []"},
		{"down", stopMember, "degraded, spare 0, needed [1 3]"},
		{"failed replica", func(a *overview.Response) { a.Status.Sharding.Stored[0].Ready = false },
			"degraded, spare 0, needed [1 3]"},
	} {
		responses := shardedResponses(7)
		test.edit(&responses[1])
		needed := slices.DeleteFunc([]uint64{1, 2, 3, 4}, func(id uint64) bool { return !overview.IsNeededForQuorum(responses, id) })
		c := overview.Of(responses, nil, "")
		if got := fmt.Sprintf("%s, spare %d, needed %v", c.Placement.Shards[0].State, c.FailureTolerance, needed); got != test.want {
			t.Errorf("%s: got %s, want %s", test.name, got, test.want)
		}
	}
}

func TestMemberWithFullMemoryStillVotes(t *testing.T) {
	responses := shardedResponses(3)
	responses[1].Status.Memory.Full = true
	if spare := overview.Of(responses, nil, "").FailureTolerance; spare != 1 {
		t.Errorf("FailureTolerance = %d, want 1", spare)
	}
}

func TestShardWithoutLeaderReportsItsEffects(t *testing.T) {
	responses := shardedResponses(5)
	stopMember(&responses[0])
	responses[1].Status.Sharding.Stored[0].Effects = []admin.Effect{{Name: "charge", Pending: 3}}
	if effects := overview.PlacementOf(responses).Shards[0].Effects; len(effects) != 1 || effects[0].Pending != 3 {
		t.Errorf("got %+v, want the follower's outbox", effects)
	}
}
