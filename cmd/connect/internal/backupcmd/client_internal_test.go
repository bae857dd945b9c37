package backupcmd

import (
	"slices"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/system/warnings"
)

// A member whose log was deleted leads no group, which would otherwise make it the preferred source.
func TestBackupAvoidsMemberWithDeletedLog(t *testing.T) {
	deleted, leader := &admin.Status{Files: admin.Files{LogDeleted: true}}, &admin.Status{State: admin.StateServing}
	leader.Summary.Leading = 1
	got := sourcesOf([]overview.Response{{Member: admin.Member{ID: 1}, Status: deleted}, {Member: admin.Member{ID: 2}, Status: leader}})
	if len(got) != 2 || got[0].ID != 2 {
		t.Errorf("the sources are %+v, want 2 and then 1", got)
	}
}

func TestSourceIsNeverChosenByTheMajority(t *testing.T) {
	// Members 1 and 2 agree with each other, and member 3 leads.
	type member struct {
		uptime         int64
		warning        string
		partialRestore string
	}
	const replayed = "changed-replay"
	for name, test := range map[string]struct {
		differing []uint64
		members   [3]member
		want      uint64
	}{
		"healthy":                       {nil, [3]member{{uptime: 5}, {uptime: 9}, {uptime: 90}}, 1},
		"a restarted majority":          {[]uint64{1}, [3]member{{uptime: 5}, {uptime: 9}, {uptime: 90}}, 3},
		"a restarted outlier":           {[]uint64{1}, [3]member{{uptime: 80}, {uptime: 90}, {uptime: 5}}, 2},
		"a divergence in another group": {[]uint64{7}, [3]member{{uptime: 5}, {uptime: 9}, {uptime: 90}}, 3},
		"an older majority with a changed replay": {[]uint64{1},
			[3]member{{uptime: 80, warning: replayed}, {uptime: 90, warning: replayed}, {uptime: 5}}, 3},
		"a changed replay before any comparison": {nil, [3]member{{warning: replayed}, {}, {}}, 2},
		"the oldest has lost data": {[]uint64{1},
			[3]member{{uptime: 90, partialRestore: "unread bytes"}, {uptime: 9}, {uptime: 5}}, 2},
	} {
		var responses []overview.Response
		for i, m := range test.members {
			s := &admin.Status{State: admin.StateServing, UptimeSeconds: m.uptime, WarningDetails: []warnings.Warning{{Kind: m.warning}},
				PartialRestore: m.partialRestore, Differing: test.differing, Groups: []admin.Group{{Group: 1}}}
			s.Self.ID = uint64(i + 1)
			responses = append(responses, overview.Response{Member: s.Self, Status: s})
		}
		responses[2].Status.Summary.Leading = 1
		if slices.Contains(test.differing, 1) {
			responses[0].Status.Groups[0].Differences = []admin.Difference{{Member: 3}}
			responses[1].Status.Groups[0].Differences = []admin.Difference{{Member: 3}}
			responses[2].Status.Groups[0].Differences = []admin.Difference{{Member: 1}, {Member: 2}}
		}

		if got := sourcesOf(responses); len(got) != 3 || got[0].ID != test.want {
			t.Errorf("%s: the sources are %+v, want all three, and member %d first", name, got, test.want)
		}
	}
}
