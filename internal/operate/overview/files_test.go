package overview_test

import (
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

// A member that is out of inodes gets specific advice. The end-to-end test in internal/test/situations runs only as root.
func TestNoInodes(t *testing.T) {
	self := admin.Member{ID: 1, Admin: "127.0.0.1:7201"}
	group := admin.Group{Group: 1, Role: "leader", Leader: 1, Term: 2, Membership: admin.Membership{Group: 1, Voters: []admin.Member{self}}}
	responses := []overview.Response{{Member: self, Status: &admin.Status{Self: self, State: admin.StateServing,
		Groups: []admin.Group{group}, Log: admin.Log{Full: true}, Files: admin.Files{NoInodes: true}}}}
	if next := overview.Next(responses, overview.Rows(responses, 1), 1); len(next) != 1 || next[0].Situation != overview.NoInodes {
		t.Errorf("advice = %+v, want only NoInodes", next)
	}
}

// If every member's log was deleted, the advice must include emptying the data directories. Taking a backup writes snapshots
// into them, and a restore rejects a directory that contains snapshots.
func TestAdviceWhenAllLogsAreDeleted(t *testing.T) {
	responses := three()
	for i := range responses {
		responses[i].Status.Files.LogDeleted = true
	}
	if next := overview.Next(responses, overview.Rows(responses, 1), 1); len(next) != 1 || !strings.Contains(next[0].Text, "empty their data directories") {
		t.Errorf("advice = %+v, want advice to empty the directories", next)
	}
}

// A healthy leader rejects writes once both followers have lost their WALs.
func TestVerdictWithDeletedLogs(t *testing.T) {
	responses := three()
	for i, want := range []string{"the cluster is available", "may be rejecting writes"} {
		follower := responses[i+1].Status
		follower.Files.LogDeleted = true
		follower.Groups[0].NotReady = "the log was deleted"

		if err := overview.Verdict(overview.Rows(responses, 1)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("verdict with %d deleted logs = %v, want %q", i+1, err, want)
		}
	}
}
