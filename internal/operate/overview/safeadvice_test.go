package overview_test

import (
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

// With unreachable members or several simultaneous faults, otherwise correct advice can lose data or the quorum.
func TestAdviceIsSafeUnderCombinedFaults(t *testing.T) {
	t.Parallel()
	newDisk := func(a []overview.Response) { loseLog(a, 3); a[2].Status.Self.Incarnation = 8 }
	stall := func(responses []overview.Response) {
		for _, a := range responses {
			a.Status.State, a.Status.Groups[0].NotReady = admin.StateNotReady, "group 1: the state machine has not returned for 6s"
		}
	}
	const later = "20261222063105-0123456789abcdef"
	lossyMajority := func(a []overview.Response) { diverge(a, 3, 1, 2) }
	oldDisk := func(a []overview.Response) {
		leaderless(a[2:])
		s := a[2].Status
		s.State, s.Summary = admin.StateRemoved, admin.Summary{Groups: 2, NotReady: 1}
		s.Groups[0].Role = admin.StateRemoved
	}

	// In wantText, " ... " separates phrases that must appear in that order.
	for _, test := range []struct {
		name               string
		group              uint64
		change             func(a []overview.Response)
		wantText, unwanted string
	}{
		{"member 1 was recovered, and serves behind a partition", 1, func(a []overview.Response) { loseLog(a, 2, 3); setDown(a, 1) },
			"Member 1 is unreachable", "[logs-lost]"},
		{"the unreachable member may give a generation its quorum", 1, func(a []overview.Response) {
			restored(a[:2], "20261222063105-0123456789abcdef")
			isolate(a)
			setDown(a, 1)
		}, "First restart the unreachable members", "Stop all members"},
		{"a log is deleted while another member has a new disk", 1, func(a []overview.Response) {
			loseLog(a, 3)
			a[1].Status.Files.LogDeleted = true
		}, "repair member 3 first", "Otherwise restart the member"},
		{"two logs are deleted", 1, func(a []overview.Response) { a[1].Status.Files.LogDeleted, a[2].Status.Files.LogDeleted = true, true },
			"repair member 2 first", "--wait"},
		{"two full disks prevent an election", 1, func(a []overview.Response) {
			isolate(a)
			a[1].Status.Log.Full, a[2].Status.Log.Full = true, true
		}, "[disk-full]", "recover"},
		{"a new disk of a node that is not in this group", 2, func(a []overview.Response) {
			loseLog(a, 3)
			for i := range 2 {
				g := &a[i].Status.Groups[0]
				g.Group, g.Membership.Group, g.Membership.Voters = 2, 2, g.Membership.Voters[:2]
			}
		}, "", "connect member"},
		{"another group has no leader", 1, func(a []overview.Response) {
			a[0].Status.Summary = admin.Summary{Groups: 2, NoLeader: 1, NotReady: 1}
		}, "connect status --group ID", "[logs-lost]"},
		{"a group without this group's leader has no leader", 1, func(a []overview.Response) {
			a[1].Status.Summary = admin.Summary{Groups: 2, NoLeader: 1, NotReady: 1}
		}, "Member 2 has no leader in 1 of its groups", "[logs-lost]"},
		{"a new disk cannot rejoin a group without a leader", 1, func(a []overview.Response) {
			newDisk(a)
			a[1].Status.Summary = admin.Summary{Groups: 2, NoLeader: 1, NotReady: 1}
		}, "[no-leader]", "[new-disk]"},
		{"a new disk has yet to rejoin another group", 1, func(a []overview.Response) {
			s := a[2].Status
			s.State, s.NewDisk, s.Summary = admin.StateNotReady, true, admin.Summary{Groups: 2, NoLeader: 1, NotReady: 1}
		}, "connect status --wait", "recover"},
		{"a follower is cut off from all groups", 1, func(a []overview.Response) {
			leaderless(a[2:])
			a[2].Status.Summary = admin.Summary{Groups: 2, NoLeader: 2, NotReady: 2}
		}, "[cut-off]", "recover"},
		{"an old disk returns after it was replaced in this group", 1, oldDisk, "[not-ready] Member 3 ... Leave it running", "[cut-off]"},
		{"an old disk returns, and another group has no quorum", 1, func(a []overview.Response) {
			oldDisk(a)
			a[1].Status.Summary = admin.Summary{Groups: 2, NoLeader: 1, NotReady: 1}
		}, "Leave it running ... [no-leader]", "--wait"},
		{"the members of a group are only stopped", 1, func(a []overview.Response) {
			for i := range a {
				a[i].Status.Unjoined = []uint64{20}
			}
		}, "If a stopped node ... start it ... keep every ... Only if ... cannot be undone ... group remove 20", `"Restore"`},
		{"a majority has restored a lossy snapshot", 1, lossyMajority,
			"may be the correct one ... Restart no ... save the values ... Keep a copy ... deploy", "empty"},
		{"a diverged member has panicked", 1, func(a []overview.Response) {
			lossyMajority(a)
			a[2].Status.State, a[2].Status.Groups[0].Role, a[2].Status.Groups[0].Failed = admin.StateNotReady, "failed", "panic"
		}, "[service-stopped] ... keep a copy ... Restart the node ... [members-differ]", "still serving"},
		{"Restore has rejected the leader's snapshot", 1, func(a []overview.Response) {
			g := &a[2].Status.Groups[0]
			a[2].Status.State, g.Role, g.Failed = admin.StateNotReady, "failed", drive.Rejection{Err: io.EOF}.Error()
		}, "[service-stopped] ... Fix Restore before another member restarts", "Restart the node"},
		{"no majority agrees, and a member is down", 1, func(a []overview.Response) { diverge(a, 1, 2); setDown(a, 3) },
			"Only if its data is lost, keep a copy ... empty ... [members-differ]", "still serving"},
		{"the primary site returns after a failover", 1, func(a []overview.Response) {
			restored(a[2:], later)
			a[2].Status.Groups[0].Role, a[2].Status.Groups[0].Leader = "leader", 3
		}, "intended, send all clients to member 3 ... keep a copy ... split-3.backup", "empty"},
		{"an old disk returns after it was replaced only in another group", 2, func(a []overview.Response) {
			leaderless(a[2:])
			for i := range a {
				g := &a[i].Status.Groups[0]
				g.Group, g.Membership.Group = 2, 2
			}
			a[2].Status.Groups[0].Role, a[2].Status.Groups[0].NotReady = "absent", "node: removed: group 2: replaced"
		}, "Leave it running", "[cut-off]"},
		{"the standby is down after a failover", 1, func(a []overview.Response) { setDown(a, 1, 2, 3) },
			"except any that a recovery or restore has excluded", "empty"},
		{"a majority was restored by mistake", 1, func(a []overview.Response) { restored(a[:2], later); isolate(a[2:]) },
			"only copy ... mistake ... keep a copy ... empty directory", "--wait"},
		{"one member was restored, and the others have later writes", 1, func(a []overview.Response) {
			restored(a[2:], later)
			isolate(a[2:])
		}, "only copy ... First keep a copy of every data directory ... A member of a later generation", "empty"},
		{"a member with a deleted log may have a group of its own", 1, func(a []overview.Response) { a[2].Status.Files.LogDeleted = true },
			"rename it back ... connect backup --output ... until connect backup verify ... restore ... Otherwise restart", "delete the"},
		{"two disks are only unmounted", 1, func(a []overview.Response) { leaderless(a); loseLog(a, 2, 3) },
			"mount it ... keep a copy ... connect recover", "--apply"},
		{"a waiting node may be a standby", 1, func(a []overview.Response) {
			for i := range 2 {
				m := &a[i].Status.Groups[0].Membership
				m.Voters = m.Voters[:2]
			}
			a[2].Status.State, a[2].Status.Groups = admin.StateWaiting, nil
		}, "--learner ... connect member add", "empty"},
		{"a long command blocks all members", 1, stall, "Member 1 is the leader but is not serving", "no-leader"},
		{"a long command blocks all members, and one is down", 1, func(a []overview.Response) { stall(a); setDown(a, 3) }, "[member-down]", "no-leader"},
		{"a leader has lost its followers", 1, func(a []overview.Response) { stall(a); leaderless(a[1:]) }, "[no-leader]", "[no-majority]"},
		{"the previous disk has a group's only copy", 1, func(a []overview.Response) {
			a[2].Status.State, a[2].Status.NewDisk = admin.StateNotReady, true
		}, "needs its previous disk ... mount it", "empty"},
		{"a new disk can be admitted at once", 1, newDisk, "connect member replace 3=", "recover"},
		{"no admission without a leader", 1, func(a []overview.Response) { leaderless(a); newDisk(a) }, "will rejoin automatically", "replace"},
		{"no admission while the member runs elsewhere", 1, func(a []overview.Response) {
			newDisk(a)
			a[0].Status.Peers = []admin.Peer{{ID: 3, Connected: true, Incarnation: 7}}
		}, "stop the duplicate", "replace"},
	} {
		responses := three()
		test.change(responses)
		var text strings.Builder
		for _, a := range overview.Next(responses, overview.Rows(responses, test.group), test.group) {
			fmt.Fprintln(&text, a.Lines(""))
		}
		want := regexp.MustCompile(strings.ReplaceAll(regexp.QuoteMeta(test.wantText), regexp.QuoteMeta(" ... "), "(?s:.*)"))
		if !want.MatchString(text.String()) || strings.Contains(text.String(), test.unwanted) {
			t.Errorf("%s: want %q and not %q:\n%s", test.name, test.wantText, test.unwanted, &text)
		}
	}
}
