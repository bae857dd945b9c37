package overview_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

// The levels at which a cluster rejects writes.
const (
	rejectsNone = iota
	rejectsLarge
	rejectsAll
)

// unshardedResponses returns the responses of a healthy cluster whose last member leads.
func unshardedResponses(size uint64) []overview.Response {
	responses := shardedResponses(size)
	for _, a := range responses {
		a.Status.Sharding = nil
	}
	return responses
}

// describeStatus returns the three parts of the status that mention rejected writes.
func describeStatus(responses []overview.Response, group uint64) (health, verdict, advice string) {
	rows := overview.Rows(responses, group)
	for _, r := range rows {
		health += r.Error + "\n"
	}
	for _, a := range overview.Next(responses, rows, group) {
		advice += a.Text + "\n"
	}
	return health, fmt.Sprint(overview.Verdict(rows)), advice
}

func TestStatusReportsTheWritesThatFullDisksReject(t *testing.T) {
	const small, none = admin.ShortageOnlySmall, admin.ShortageNoCommands
	asLearner := func(responses []overview.Response) {
		for _, a := range responses {
			m := &a.Group(1).Membership
			m.Learners, m.Voters = m.Voters[:1], m.Voters[1:]
		}
	}
	stopSecond := func(responses []overview.Response) { stopMember(&responses[1]) }
	hideSecond := func(responses []overview.Response) {
		stopMember(&responses[1])
		responses[2].Status.Peers = []admin.Peer{{ID: 2, Connected: true}}
	}

	for name, test := range map[string]struct {
		cluster   func(size uint64) []overview.Response
		shortages []string // by member; the last one leads group 1, and the shard is on members 1 to 3
		edit      func([]overview.Response)
		want      int
	}{
		"one follower":                     {unshardedResponses, []string{none, "", ""}, nil, rejectsNone},
		"both followers":                   {unshardedResponses, []string{none, none, ""}, nil, rejectsAll},
		"followers at different levels":    {unshardedResponses, []string{none, small, ""}, nil, rejectsLarge},
		"the leader, before it hands over": {unshardedResponses, []string{"", "", small}, nil, rejectsLarge},
		"a leader with more space":         {unshardedResponses, []string{none, none, small}, nil, rejectsAll},
		"two of five":                      {unshardedResponses, []string{none, none, "", "", ""}, nil, rejectsNone},
		"two of four":                      {unshardedResponses, []string{small, small, "", ""}, nil, rejectsLarge},
		"a learner and a follower":         {unshardedResponses, []string{none, none, "", ""}, asLearner, rejectsNone},
		"the other follower is down":       {unshardedResponses, []string{small, "", ""}, stopSecond, rejectsLarge},
		"the other has no admin port":      {unshardedResponses, []string{small, "", ""}, hideSecond, rejectsNone},
		"the other is cut off": {unshardedResponses, []string{small, "", ""}, func(responses []overview.Response) {
			g := responses[1].Group(1)
			g.Leader, g.LastIndex, g.NotReady = 0, 9, "no leader"
		}, rejectsLarge},
		"one replica of a shard":  {shardedResponses, []string{"", "", none, none, ""}, nil, rejectsNone},
		"two replicas of a shard": {shardedResponses, []string{"", none, none, "", ""}, nil, rejectsAll},
		"a shard has lost the other replica": {shardedResponses, []string{"", "", small, "", ""},
			func(responses []overview.Response) { loseReplicas(responses, 2) }, rejectsLarge},
	} {
		responses := test.cluster(uint64(len(test.shortages)))
		for i, shortage := range test.shortages {
			responses[i].Status.Disk.Shortage = shortage
		}
		if test.edit != nil {
			test.edit(responses)
		}

		health, verdict, advice := describeStatus(responses, 1)
		for _, text := range []string{health, verdict, advice} {
			if want := test.want != rejectsNone; strings.Contains(text, "reject") != want {
				t.Errorf("%s: want rejected writes = %t, got %q", name, want, text)
			}
		}
		for _, text := range []string{health, advice} {
			if want := test.want == rejectsLarge; strings.Contains(text, "above 1 KiB") != want {
				t.Errorf("%s: want that only large writes are rejected = %t, got %q", name, want, text)
			}
		}
	}
}

func TestStatusReportsTheWritesThatAnotherGroupRejects(t *testing.T) {
	for full, want := range map[int]bool{1: false, 2: true} {
		responses := unshardedResponses(3)
		for _, a := range responses[1:] {
			a.Status.Summary.Groups = 2
			a.Status.Recent = &admin.Recent{Groups: []admin.GroupBrief{{Group: 20, Voters: []uint64{2, 3}}}}
		}
		responses[full-1].Status.Disk.Shortage = admin.ShortageNoCommands

		health, verdict, advice := describeStatus(responses, 1)
		for _, text := range []string{health, verdict, advice} {
			if strings.Contains(text, "reject") != want {
				t.Errorf("member %d is full: want rejected writes = %t, got %q", full, want, text)
			}
		}
		if strings.Contains(advice, "--group ID") != want {
			t.Errorf("member %d is full: want advice that names --group = %t, got %q", full, want, advice)
		}
	}
}

func TestFullWALsOfTheQuorumRejectWrites(t *testing.T) {
	responses := unshardedResponses(3)
	for i, want := range []string{"the cluster is available", "the leader is rejecting"} {
		responses[i].Status.Log.Full = true
		if _, verdict, _ := describeStatus(responses, 1); !strings.Contains(verdict, want) {
			t.Errorf("verdict with %d full WALs = %q, want %q", i+1, verdict, want)
		}
	}
}

func TestFullMemoryOfAnyMemberRejectsWrites(t *testing.T) {
	for full := range 5 {
		responses := shardedResponses(5)
		responses[full].Status.Memory.Full = true
		health, verdict, advice := describeStatus(responses, 1)
		for _, text := range []string{health, verdict, advice} {
			if !strings.Contains(text, "reject") {
				t.Errorf("member %d is full: %q does not mention rejected writes", full+1, text)
			}
		}
	}
}

func TestStatusOfAShardReportsFullMemoryElsewhere(t *testing.T) {
	responses := shardedResponses(4)
	responses[3].Status.Memory.Full, responses[3].Status.Groups = true, nil
	shard := admin.Membership{Group: 2, Voters: responses[0].Group(1).Membership.Voters[:3]}
	for i, role := range []string{"leader", "follower", "follower"} {
		responses[i].Status.Groups = []admin.Group{{Group: 2, Role: role, Leader: 1, Term: 2, Membership: shard}}
	}

	_, verdict, advice := describeStatus(responses, 2)
	if verdict != "<nil>" || !strings.Contains(advice, "on member 4, so all members reject writes") {
		t.Errorf("verdict = %s, advice = %q; want no verdict, and advice about member 4", verdict, advice)
	}
}
