package main_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
)

func TestEffectsInStatusAndResume(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	f.mu.Lock()
	f.effects = []admin.Effect{{Name: "charge", Pending: 3, OldestAge: 61.5, Paused: true, LastError: "bank is down"}}
	f.mu.Unlock()
	two := "--admin=" + f.address(2)
	status := expect(t, 0, "status", two).stdout
	for _, want := range []string{"effect charge: 3 pending, oldest 1m1s", "connect effects resume", "bank is down"} {
		if !strings.Contains(status, want) {
			t.Errorf("status lacks %q:\n%s", want, status)
		}
	}
	expect(t, 0, "effects", "resume", two)
	if requests := f.changes(); !slices.Equal(requests, []string{"resume effects"}) {
		t.Errorf("requests = %q, want only resume effects", requests)
	}
}
