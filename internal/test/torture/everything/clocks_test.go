package everything

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/mutanttest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/torture/everything/testdata/ledger"
)

// clockStep is how far each round puts replicated time ahead. It exceeds the time for which the test waits for a timer.
const clockStep = 20 * time.Minute

// shiftVariable is the environment variable that names the file with the offset of a node's wall clock, as a duration.
const shiftVariable = "LEDGER_CLOCK_SHIFT"

// buildWithShiftedClock builds a program in which package node adds the offset from the shiftVariable file to the wall clock.
// A process cannot have a wall clock of its own, not even in a time namespace.
func buildWithShiftedClock(t *testing.T, pkg string) string {
	const file = "node/clock.go"
	overlay := mutanttest.Of(t, "../../../..", []mutanttest.Edit{
		{file, `"time"`, `"os"; "time"`},
		{file, "Wall: now.UnixNano()", "Wall: now.UnixNano() + shift.Load()"},
		{file, "started := time.Now()", `started := time.Now()
			var shift atomic.Int64
			load := func() {
				text, _ := os.ReadFile(os.Getenv("` + shiftVariable + `"))
				if d, err := time.ParseDuration(string(text)); err == nil {
					shift.Store(int64(d))
				}
			}
			load()
			go func() {
				for range time.Tick(50 * time.Millisecond) {
					load()
				}
			}()`},
	}).Overlay(t)
	binary := filepath.Join(t.TempDir(), "upgraded")
	if out, err := exec.Command("go", "build", "-buildvcs=false", "-overlay", overlay, "-o", binary, pkg).CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", pkg, err, out)
	}
	return binary
}

func (r *run) shiftFile(n *proctest.Node) string {
	return filepath.Join(r.controls, fmt.Sprint("shift-", n.ID))
}

func (r *run) shiftClocks(shift time.Duration) {
	for _, n := range r.cluster.Nodes {
		must(r.t, os.WriteFile(r.shiftFile(n), []byte(shift.String()), 0o600))
	}
}

// stepClocks sets all wall clocks ahead, and waits until replicated time has advanced in every shard. It then sets them back,
// restarts a node, and corrects them. Replicated time stays ahead of the wall clocks, so the end of the run checks that
// timers still fire in an idle cluster with such an offset.
func (r *run) stepClocks() {
	r.timeAhead += clockStep
	target := time.Now().Add(r.timeAhead)
	r.shiftClocks(r.timeAhead)
	c := r.openClient("ann")
	defer c.Close()
	for _, account := range accounts {
		r.await("replicated time follows the clocks in the shard of account "+account, func() bool {
			now, err := ledger.Now.Call(r.t.Context(), c, account)
			must(r.t, err)
			return now.After(target)
		})
	}
	r.shiftClocks(-clockStep)
	r.killOne()
	r.cluster.Ready()
	r.awaitWrites()
	r.shiftClocks(0)
	r.await("connect status reports the offset", func() bool { return strings.Contains(r.connect("status --wait"), "ahead of the wall clocks") })
}
