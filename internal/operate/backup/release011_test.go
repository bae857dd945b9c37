package backup_test

import (
	"encoding/json"
	"testing"

	"github.com/connectraft/connect/internal/operate/backup"
)

// The literal is the flag with which a member of release 0.11 reports a rollback to a continuous backup. Never change it.
func TestRelease011ReportsARollback(t *testing.T) {
	var got backup.Group
	if err := json.Unmarshal([]byte(`{"rolled_back":true}`), &got); err != nil || !got.IsRolledBack {
		t.Errorf("got %+v, %v, want IsRolledBack", got, err)
	}
}
