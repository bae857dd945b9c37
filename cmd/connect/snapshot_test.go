package main_test

import (
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
)

// On a full disk, any group's snapshot may free space, even after another group's snapshot did not fit.
func TestSnapshotOfAllGroupsContinuesAfterError(t *testing.T) {
	t.Parallel()
	f := newFake(t, 2, 1, 2)
	f.disturb(func(what string) *admin.Error {
		if what == "snapshot of 1 at 1" {
			return &admin.Error{Message: "it does not fit", Kind: admin.KindInvalid}
		}
		return nil
	}, nil)
	r := expect(t, 1, "snapshot", "1", "2", "--all-groups", "--admin="+f.address(1))
	if strings.Count(r.stdout, "has a snapshot") != 3 || !strings.Contains(r.stdout, "member 1: group 2") ||
		!strings.Contains(r.stderr, "member 1, group 1: it does not fit") {
		t.Errorf("snapshot printed %q, %q", r.stdout, r.stderr)
	}
}
