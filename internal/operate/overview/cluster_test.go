package overview_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

// addRecent adds recent statistics for the given number of groups to each responding node, and returns those of the last.
func addRecent(responses []overview.Response, groups uint64) *admin.Recent {
	var recent *admin.Recent
	for i := range responses {
		if responses[i].Status == nil {
			continue
		}
		recent = &admin.Recent{}
		for id := range groups {
			g := admin.GroupBrief{Group: id + 1, Role: "follower", Leader: 1, Term: 2, Commit: 5000, Applied: 5000}
			if i == 0 {
				g.Role = "leader"
			}
			recent.Groups = append(recent.Groups, g)
		}
		responses[i].Status.Recent = recent
	}
	return recent
}

func TestUnhealthyGroupsAreListedFirst(t *testing.T) {
	t.Parallel()
	responses := three()
	recent := addRecent(responses, 1000)
	recent.Groups[899].Problem = "group 900: catching up"
	recent.Groups[799].Applied = 100
	g := overview.Of(responses, nil, "").Groups
	if g.All != 1000 || g.Found != 1000 || g.Unhealthy != 2 || len(g.Shown) != 50 {
		t.Errorf("got %d of %d groups, %d unhealthy, %d shown, want 1000 of 1000, 2 and 50", g.Found, g.All, g.Unhealthy, len(g.Shown))
	}
	for i, want := range []overview.Group{
		{Group: 800, Problem: "member 3 is 4900 entries behind"}, {Group: 900, Problem: "member 3: catching up"}, {Group: 1},
	} {
		if got := g.Shown[i]; got.Group != want.Group || got.Problem != want.Problem || got.Leader != 1 {
			t.Errorf("group %d of the list is %+v, want %+v", i, got, want)
		}
	}
	if g := overview.Of(responses, nil, "90").Groups; g.Found != 11 || g.Shown[0].Group != 900 || g.Shown[1].Group != 90 {
		t.Errorf("search for 90 found %d groups: %+v, want 11, starting with 900 and 90", g.Found, g.Shown)
	}
	c := overview.Of(responses, nil, "")
	if m := c.Members[2]; m.MaxLag != 4900 || m.LagGroup != 800 {
		t.Errorf("member 3 lags by %d entries in group %d, want 4900 in group 800", m.MaxLag, m.LagGroup)
	}
}

func TestGroupThatOnlyARemovedNodeReports(t *testing.T) {
	t.Parallel()
	responses := three()
	recent := addRecent(responses, 1)
	recent.Groups = append(recent.Groups, admin.GroupBrief{Group: 2, Role: "follower", Term: 2})
	responses[2].Status.State, responses[2].Status.Summary = admin.StateRemoved, admin.Summary{}

	if c := overview.Of(responses, nil, ""); c.Groups.All != 1 || c.Members[2].MaxLag != 0 {
		t.Errorf("got %d groups and a lag of %d, want 1 and 0", c.Groups.All, c.Members[2].MaxLag)
	}
}

func TestGroupRunsOnlyOnItsMembers(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		change   func(s *admin.Status)
		isMember bool
	}{
		"outside the group":   {func(s *admin.Status) { s.Unjoined = []uint64{2} }, false},
		"waiting to be added": {func(s *admin.Status) { s.State = admin.StateWaiting }, false},
		"rejoining":           {func(s *admin.Status) { s.State, s.NewDisk = admin.StateWaiting, true }, true},
	} {
		responses := three()
		replica := &addRecent(responses, 2).Groups[1]
		replica.Problem, replica.Applied = "not ready", 1
		test.change(responses[2].Status)

		c := overview.Of(responses, nil, "2")
		g := c.Groups.Shown[0]
		got := []bool{slices.Contains(g.Members, 3), g.Problem != "", c.Members[2].MaxLag > 0}
		if slices.Contains(got, !test.isMember) {
			t.Errorf("node 3 is %s: is listed, has a problem, lags = %v, want all %v", name, got, test.isMember)
		}
	}
}

func TestFailureTolerance(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		down      []int
		serving   bool
		tolerance int
	}{{nil, true, 1}, {[]int{3}, true, 0}, {[]int{1, 3}, false, 0}} {
		responses := three()
		setDown(responses, test.down...)
		c := overview.Of(responses, map[uint64]time.Duration{3: 12 * time.Second}, "")
		if c.Serving != test.serving || c.FailureTolerance != test.tolerance {
			t.Errorf("members %v down: unexpected Serving = %v, FailureTolerance = %d", test.down, c.Serving, c.FailureTolerance)
		}
		if len(test.down) > 0 && c.Members[2].Silent != 12 {
			t.Errorf("member 3: Silent = %v s, want 12", c.Members[2].Silent)
		}
	}
}

// A snapshot transfer in any group is reported once, by its sender.
func TestSnapshotTransfersInProgress(t *testing.T) {
	t.Parallel()
	responses := three()
	addRecent(responses, 3)
	for i, sending := range []bool{true, false} {
		responses[i].Status.Recent.Groups[2].Transfers = []admin.SnapshotTransfer{
			{Peer: uint64(2 - i), Index: 7, Sending: sending, Done: 1 << 20, Bytes: 4 << 20}}
	}
	changes := overview.Of(responses, nil, "").Changes
	if len(changes) != 1 || changes[0].Group != 3 || changes[0].Part != 0.25 ||
		changes[0].Text != "node 1 is sending node 2 the snapshot at index 7: 1.0 MiB of 4.0 MiB (25 %)" {
		t.Errorf("Changes = %+v, want one transfer in group 3 that is a quarter done", changes)
	}
}

// Events that several members report at the same time are merged. The newest event is listed first.
func TestEventsOfSeveralNodes(t *testing.T) {
	t.Parallel()
	responses := three()
	addRecent(responses, 1)
	at := time.Date(2026, 12, 22, 3, 0, 0, 0, time.UTC)
	for i := range responses {
		responses[i].Status.Recent.Events = []admin.RecentEvent{
			{Event: admin.Event{Node: uint64(i + 1), Time: at.Add(time.Duration(i) * 10 * time.Millisecond),
				Kind:  "leader_changed",
				Group: 1, Peer: 1, Term: 2}, More: i},
			{Event: admin.Event{Node: uint64(i + 1), Time: at.Add(time.Duration(i+1) * time.Minute), Kind: "disk_full"}},
		}
	}
	events := overview.Of(responses, nil, "").Events
	if len(events) != 4 || events[0].Nodes[0] != 3 || !events[0].Bad {
		t.Fatalf("Events = %+v, want 4, starting with the disk_full event of node 3", events)
	}
	if e := events[3]; !slices.Equal(e.Nodes, []uint64{1, 2, 3}) || e.Text != "leader_changed peer 1 term 2" ||
		e.More != 2 || e.Bad {
		t.Errorf("oldest event = %+v, want leader_changed merged from nodes 1, 2 and 3", e)
	}
}

// Member 1 reconnects to member 3 before member 2 reports the same loss.
func TestMergingKeepsEachMembersOrder(t *testing.T) {
	t.Parallel()
	responses := three()
	addRecent(responses, 1)
	at := time.Now()
	for _, e := range []admin.Event{{Node: 1, Kind: "peer_lost"}, {Node: 1, Kind: "peer_up"}, {Node: 2, Kind: "peer_lost"}} {
		at = at.Add(100 * time.Millisecond)
		e.Time, e.Peer = at, 3
		recent := responses[e.Node-1].Status.Recent
		recent.Events = append(recent.Events, admin.RecentEvent{Event: e})
	}

	var got []string
	for _, e := range overview.Of(responses, nil, "").Events {
		got = append(got, fmt.Sprint(e.Nodes, e.Kind))
	}
	if want := []string{"[2]peer_lost", "[1]peer_up", "[1]peer_lost"}; !slices.Equal(got, want) {
		t.Errorf("events = %q, want %q", got, want)
	}
}

// A leadership transfer causes the same event as a failed leader.
func TestEventWithoutALeader(t *testing.T) {
	t.Parallel()
	responses := three()
	addRecent(responses, 1).Events = []admin.RecentEvent{{Event: admin.Event{Node: 3, Kind: "leader_changed", Group: 1, Term: 2}}}
	if e := overview.Of(responses, nil, "").Events[0]; e.Text != "no leader until the next election" || e.Bad {
		t.Errorf("event = %+v, want one that reports no leader, and no failure", e)
	}
}

func BenchmarkOf(b *testing.B) {
	responses := three()
	addRecent(responses, 1000)
	for b.Loop() {
		overview.Of(responses, nil, "")
	}
}
