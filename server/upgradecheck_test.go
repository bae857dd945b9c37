package server_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/waittest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

func TestUpgradeCheckReportsUnsupportedVersions(t *testing.T) {
	v1, v2 := racks[rack, putArgs](), racks[rack, putArgs](statemachine.Upgrade[*rack](2, nil))
	only2 := racks[rack, putArgs](statemachine.Oldest[*rack](2))
	reports := func(next server.Service, want string) action {
		return func(t *testing.T, s *server.Server) {
			t.Helper()
			check, err := s.CheckUpgrade(t.Context(), next)
			if got := fmt.Sprint(check.Rejections, check.RollbackBlockers); err != nil || !strings.Contains(got, want) {
				t.Errorf("%s, %v: want %q", got, err, want)
			}
		}
	}
	activated := func(t *testing.T, s *server.Server) {
		isActive := func() bool { return s.Node().Group(1).Status().ServiceVersion == 2 }
		if err := waittest.Until(func() string { return "" }, isActive); err != nil {
			t.Fatal(err)
		}
	}
	onDirectory(t, func(d directory) {
		d.runs(v1, putOne, reports(v2, "[] [service version 2 is activated]"), reports(only2, "version 1 is active in group 1"))
		d.runs(v2, activated, reports(v1, "version 2 is active"), reports(only2, "version 1 is needed to replay group 1"),
			snapshotted, reports(only2, "[] []"))
		d.runs(only2)

		d.cfg.Node.Data = d.TempDir() // a new cluster applies no command in version 1
		d.runs(v2, putOne, reports(only2, "[] []"))
		d.runs(only2)
	})
}
