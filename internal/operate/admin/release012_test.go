package admin_test

import (
	"encoding/json"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
)

// The literals are what release 0.12 added to the admin API. Never change them.
func TestRelease012Messages(t *testing.T) {
	var status admin.Status
	err := json.Unmarshal([]byte(`{"users_fingerprint":"0a1b2c3d","comparing":true}`), &status)
	if err != nil || status.UsersFingerprint != "0a1b2c3d" || !status.Comparing {
		t.Errorf("got UsersFingerprint = %q, Comparing = %t, %v, want 0a1b2c3d and true",
			status.UsersFingerprint, status.Comparing, err)
	}

	const want = `{"group":2,"role":"leader","voters":[1,3]}`
	got, err := json.Marshal(admin.GroupBrief{Group: 2, Role: "leader", Voters: []uint64{1, 3}})
	if err != nil || string(got) != want {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
}
