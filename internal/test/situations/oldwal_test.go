package situations

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/test/proctest"
)

// moveWALs stops all nodes, and renames a path that starts with each node's directory.
func (d *drill) moveWALs(from, to string) {
	kill(1, 2, 3)(d)
	for _, n := range d.Nodes {
		d.must(os.RemoveAll(n.Dir + to))
		d.must(os.Rename(n.Dir+from, n.Dir+to))
	}
}

// expectServing starts all nodes, and waits until they are healthy.
func (d *drill) expectServing() {
	d.t.Helper()
	d.StartAll()
	d.AwaitVoters()
	d.connect("status --wait --timeout 10m")
}

// rejoinThird makes node 3 rejoin without its WAL. It keeps its other files.
func (d *drill) rejoinThird() {
	kill(3)(d)
	d.must(os.RemoveAll(filepath.Join(d.Nodes[2].Dir, "wal")))
	d.expectServing()
}

func newParallelDrill(t *testing.T, r *row) *drill {
	if runtime.GOOS == "windows" {
		t.Skip("the drill needs a POSIX shell")
	}
	t.Parallel()
	return newDrill(t, r)
}

func TestOldWALAfterRestoreIsRejected(t *testing.T) {
	for name, history := range map[string]func(*drill){
		"a member had rejoined": (*drill).rejoinThird,
		"restored before":       func(d *drill) { d.restore(1, 1, 2, 3); d.expectServing() },
	} {
		t.Run(name, func(t *testing.T) {
			d := newParallelDrill(t, &row{})
			d.backUp()
			history(d)
			d.moveWALs("/wal", ".volume")
			d.restore(2, 1, 2, 3)
			d.moveWALs(".volume", "/wal")
			for i, n := range d.Nodes {
				if d.Start(n); d.Wait(n) != 1 {
					t.Errorf("node %d did not exit with code 1", i+1)
				}
				d.must(os.Remove(filepath.Join(n.Dir, "generation.restore"))) // the documented override
			}
			d.Start(d.Nodes[0])
			d.Await("the node runs", func() bool { _, ok := d.Nodes[0].Status(); return ok })
		})
	}
}

func TestRejoinAndRecoveryAfterRestoreAreAccepted(t *testing.T) {
	proctest.Long(t)
	d := newParallelDrill(t, &row{})
	d.backUp()
	d.restore(1, 1, 2, 3)
	d.expectServing()

	d.rejoinThird()
	kill(3)(d)
	d.expectServing()

	kill(1, 2, 3)(d)
	d.connect("recover --apply " + overview.ShellQuote(d.Nodes[2].Dir))
	d.Start(d.Nodes[2])
	d.connect("status --wait --timeout 10m")
}
