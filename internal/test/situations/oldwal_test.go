package situations

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/test/proctest"
)

const oldWALWarning = "a WAL that the restore did not write"

// moveWALs stops all nodes, and renames a path that starts with each node's directory.
func (d *drill) moveWALs(from, to string) {
	kill(1, 2, 3)(d)
	for _, n := range d.Nodes {
		d.must(os.RemoveAll(n.Dir + to))
		d.must(os.Rename(n.Dir+from, n.Dir+to))
	}
}

// expectOldWALs starts all nodes, and checks whether each of them and connect status warn. The status must pass in either case.
func (d *drill) expectOldWALs(want bool) {
	d.t.Helper()
	d.StartAll()
	d.AwaitVoters()
	if d.connect("status --wait --timeout 10m"); strings.Contains(d.shown, oldWALWarning) != want {
		d.t.Errorf("want a warning = %t:\n%s", want, d.shown)
	}
	for i, n := range d.Nodes {
		if warnings := n.Report().Warnings; (len(warnings) > 0) != want {
			d.t.Errorf("node %d: want a warning = %t, got %q", i+1, want, warnings)
		}
	}
}

// rejoinThird makes node 3 rejoin without its WAL. It keeps its other files.
func (d *drill) rejoinThird() {
	kill(3)(d)
	d.must(os.RemoveAll(filepath.Join(d.Nodes[2].Dir, "wal")))
	d.expectOldWALs(false)
}

func newParallelDrill(t *testing.T, r *row) *drill {
	if runtime.GOOS == "windows" {
		t.Skip("the drill needs a POSIX shell")
	}
	t.Parallel()
	return newDrill(t, r)
}

func TestOldWALAfterRestoreWarns(t *testing.T) {
	for name, history := range map[string]func(*drill){
		"a member had rejoined": (*drill).rejoinThird,
		"restored before":       func(d *drill) { d.restore(1, 1, 2, 3); d.expectOldWALs(false) },
	} {
		t.Run(name, func(t *testing.T) {
			d := newParallelDrill(t, &row{})
			d.backUp()
			d.MayWarn = true
			history(d)
			d.moveWALs("/wal", ".volume")
			d.restore(2, 1, 2, 3)
			d.moveWALs(".volume", "/wal")
			d.expectOldWALs(true)
		})
	}
}

func TestRejoinAndRecoveryAfterRestoreDoNotWarn(t *testing.T) {
	proctest.Long(t)
	d := newParallelDrill(t, &row{})
	d.backUp()
	d.restore(1, 1, 2, 3)
	d.expectOldWALs(false)

	d.rejoinThird()
	kill(3)(d)
	d.expectOldWALs(false)

	kill(1, 2, 3)(d)
	d.connect("recover --apply " + overview.ShellQuote(d.Nodes[2].Dir))
	d.Start(d.Nodes[2])
	if d.connect("status --wait --timeout 10m"); strings.Contains(d.shown, oldWALWarning) {
		t.Errorf("a recovered node warns:\n%s", d.shown)
	}
}
