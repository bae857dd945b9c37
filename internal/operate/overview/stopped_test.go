package overview_test

import (
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/engine/applyerror"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/system/errcode"
)

const popPanics = `panic in the state machine: command "pop", index 9, main.go:11: no jobs`

// halt makes members report that a group has stopped.
func halt(responses []overview.Response, group uint64, reason string, ids ...int) {
	for _, id := range ids {
		s := responses[id-1].Status
		s.State, s.NotReady = admin.StateNotReady, "node: group failed: "+reason
		s.Summary.Failed, s.Summary.NotReady = 1, 1
		s.Stop = &admin.Stop{Group: group, Reason: reason, Code: errcode.Other}
		if reason == popPanics {
			s.Stop.Cause, s.Stop.Code = applyerror.Panic, ""
		}
		if g := &s.Groups[0]; group == g.Group {
			g.Role, g.Failed, g.NotReady = "failed", reason, s.NotReady
		}
	}
}

func TestStoppedService(t *testing.T) {
	t.Parallel()
	const replays, restart = "A restart would replay the log and panic again: fix the program", "Restart the node."
	for _, c := range []struct {
		name    string
		change  func([]overview.Response)
		verdict string
		advice  [][]string // substrings of each item of advice
	}{
		{"on all members", func(a []overview.Response) { halt(a, 1, popPanics, 1, 2, 3) },
			"the service has stopped on 3 of 3 members", [][]string{{"members 1 2 3: " + popPanics, replays, "roll back instead, but only if"}}},
		{"the last member does not receive the command", func(a []overview.Response) { isolate(a); halt(a, 1, popPanics, 1, 2) },
			"the service has stopped on 2 of 3 members", [][]string{{"members 1 2: " + popPanics, replays}}},
		{"on a follower", func(a []overview.Response) { halt(a, 1, popPanics, 2) },
			"the cluster is available", [][]string{{"member 2: " + popPanics, restart, "roll this node back"}}},
		{"on the leader, before a new election", func(a []overview.Response) { isolate(a); halt(a, 1, popPanics, 1) },
			"the service has stopped on 1 of 3 members", [][]string{{"member 1", restart}}},
		{"on one member, another is down", func(a []overview.Response) { isolate(a); halt(a, 1, popPanics, 1); setDown(a, 3) },
			"the service has stopped on 1 of 3 members", [][]string{{"member 1", restart}, {"Member 3 is unreachable"}}},
		{"in another group", func(a []overview.Response) { halt(a, 7, popPanics, 1, 2, 3) },
			"the cluster is available", [][]string{{"group 7 has stopped on members 1 2 3", popPanics, replays}}},
		{"fatal error", func(a []overview.Response) { halt(a, 1, "node: apply: entry 9: state machine: no room", 1, 2, 3) },
			"the service has stopped", [][]string{{"no room", "external to the program"}}},
		{"outdated binary", func(a []overview.Response) {
			halt(a, 1, `statemachine: this program does not know the command "pop" at index 9`, 3)
			a[2].Status.Stop.Code = errcode.IncompatibleBinary
		}, "the cluster is available", [][]string{{"member 3", "another version of the program"}}},
		{"terminal escape sequences", func(a []overview.Response) { halt(a, 1, "a\n\x1b[2J", 3) },
			"the cluster is available", [][]string{{`a\n\x1b[2J`}}},
	} {
		responses := three()
		c.change(responses)
		got := overview.Of(responses, nil, "")
		if !strings.HasPrefix(got.Verdict, c.verdict) || len(got.Advice) != len(c.advice) {
			t.Errorf("%s: unexpected verdict %s or advice %+v", c.name, got.Verdict, got.Advice)
			continue
		}
		for i, a := range got.Advice {
			for _, want := range c.advice[i] {
				if !strings.Contains(a.Text, want) {
					t.Errorf("%s: %q does not contain %q", c.name, a.Text, want)
				}
			}
			if strings.Contains(a.Text, "quorum") || strings.Contains(a.Text, "majority") || strings.Contains(a.Text, "election") {
				t.Errorf("%s: advice = %q, want no mention of a quorum or an election", c.name, a.Text)
			}
		}
	}
}

// CheckQuorum distinguishes stopped services from a lost quorum, so that a command can report why it is waiting.
func TestCheckQuorumWithStoppedServices(t *testing.T) {
	t.Parallel()
	responses := three()
	m := overview.Newest(responses, 1)
	halt(responses, 1, popPanics, 1, 2, 3)
	if err := overview.CheckQuorum(m, responses); err == nil || !strings.Contains(err.Error(), popPanics) ||
		strings.Contains(err.Error(), "quorum") {
		t.Errorf("all stopped: unexpected error %v", err)
	}
	setDown(responses, 2, 3)
	if err := overview.CheckQuorum(m, responses); err == nil || !strings.Contains(err.Error(), "A lost majority") {
		t.Errorf("one stopped and two down: CheckQuorum = %v, want a lost quorum", err)
	}
}
