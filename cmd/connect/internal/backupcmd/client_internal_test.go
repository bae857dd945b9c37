package backupcmd

import (
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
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
