package situations

import (
	"regexp"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
)

func TestRejectedSnapshotWarnsUntilRestoreIsFixed(t *testing.T) {
	fulltest.Only(t)
	d := newParallelDrill(t, &row{})
	n := d.Nodes[0]
	d.connect("snapshot 1")
	for range 10 {
		d.write()
	}
	d.await("the member has applied the writes", func() bool { return strings.HasPrefix(d.send(n, "get"), ":") })
	d.connect("snapshot 1")

	d.enableBug(n, rejectsState)
	d.Kill(n)
	d.StartAll()
	d.connect("status --wait --timeout 10m")
	warning := regexp.MustCompile(`(?m)^warning: .*the count is too high\. Fix Restore before another member restarts.*\(members: 1\)$`)
	if !warning.MatchString(d.shown) {
		t.Errorf("status does not match %q:\n%s", warning, d.shown)
	}
	if _, metrics := n.Get("/metrics"); !strings.Contains(string(metrics), "\nconnect_raft_snapshot_rejected 1\n") {
		t.Error("connect_raft_snapshot_rejected is not 1")
	}

	fixBug(rejectsState)(d)
	if d.connect("status --wait --timeout 10m"); strings.Contains(d.shown, "warning") {
		t.Errorf("status after the fix has a warning:\n%s", d.shown)
	}
}
