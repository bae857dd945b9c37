package admin_test

import (
	"encoding/json"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
)

// The literals are what release 0.11 added to the admin API. Never change them.
func TestRelease011Messages(t *testing.T) {
	var status admin.Status
	if err := json.Unmarshal([]byte(`{"http_full":100}`), &status); err != nil || status.HTTPFull != 100 {
		t.Errorf("got HTTPFull = %d, %v, want 100", status.HTTPFull, err)
	}

	const want = `{"member":2,"values":{"limits.inflight_wait":"10ms"}}`
	got, err := json.Marshal(admin.Limits{Member: 2, Values: map[string]string{"limits.inflight_wait": "10ms"}})
	if err != nil || string(got) != want {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
}
