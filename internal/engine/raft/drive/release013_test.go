package drive

import (
	"encoding/json"
	"testing"
)

// The literal is a permit message of release 0.13, which added the field copy. Never change it.
func TestRelease013PermitMessage(t *testing.T) {
	const text = `{"kind":"wait","term":5,"asked":6,"since":7,"lasts":8,"copy":9}`
	want := PermitMessage{Kind: permitWait, Term: 5, RequestedAt: 6, SnapshotIndex: 7, Duration: 8, CopyDuration: 9}

	var got PermitMessage
	if err := json.Unmarshal([]byte(text), &got); err != nil || got != want {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
}
