package main_test

import (
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
)

func TestReplaceRetriesAfterLostConnections(t *testing.T) {
	t.Parallel()
	for path, drops := range map[string]int{"/v1/status": 1, "/v1/groups": 3, "/v1/members": 3} {
		f := newFake(t, 3, 1)
		four := f.add(t, 4, admin.StateWaiting).self.Admin
		f.set(func() {
			f.drop = func(requested string) bool {
				if requested != path {
					return false
				}
				drops--
				return drops >= 0
			}
		})
		expect(t, 0, "member", "replace", "3="+four, "--admin", f.address(1))
		if got := f.voters(1); got != "[1 2 4]" {
			t.Errorf("after lost connections for %s: voters = %s, want [1 2 4]", path, got)
		}
	}
}
