package everything

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/torture/everything/testdata/ledger"
)

// memoryLimit is limits.memory of every node, in bytes.
const memoryLimit = 160 << 20

// fillMemory adds ballast until the cluster rejects it. It then kills a memory node and a disk node, which must recover the full
// state within the memory limit. Finally it frees the ballast. With three members, each one stores all of the ballast.
func (r *run) fillMemory() {
	accepted := 0
	for accepted*ledger.BallastBytes <= memoryLimit {
		var got response
		r.await("the cluster accepts or rejects ballast", func() bool {
			got = r.post(r.t.Context(), "ann", "fill", accepted, nil)
			return !got.isTransient() || strings.Contains(got.body, `"MEMORYFULL"`)
		})
		if got.isTransient() {
			break
		}
		if got.status != http.StatusOK {
			r.t.Fatalf("fill: status %d: %s", got.status, got.body)
		}
		accepted++
	}
	r.history.ballast = append(r.history.ballast, accepted*ledger.BallastBytes)

	for _, storage := range []string{inMemory, onDisk} {
		n := r.randomMemberWith(storage)
		r.kill(n)
		r.start(n)
		r.cluster.Ready()
	}

	// Reads and commands that free memory must still work. An attempt with an unknown outcome may have added one more key.
	c := r.openClient("ann")
	defer c.Close()
	if stored := r.readSizes(c).Ballast; stored < accepted {
		r.t.Fatalf("%d keys of ballast were acknowledged, but %d are stored", accepted, stored)
	}
	var waits []func(context.Context) (struct{}, error)
	for key := range accepted + 1 {
		waits = append(waits, ledger.Free.Start(r.t.Context(), c, key))
	}
	for _, wait := range waits {
		_, err := wait(r.t.Context())
		must(r.t, err)
	}
	r.await("no node's memory is full", func() bool {
		return !slices.ContainsFunc(r.members, func(n *proctest.Node) bool { return n.Report().Memory.Full })
	})
}

// recordPeakMemory records the largest resident set that a memory node's process has had. It also fails the test if the process of any
// node has exited unexpectedly. It works only on Linux.
func (r *run) recordPeakMemory(n *proctest.Node) {
	if runtime.GOOS != "linux" {
		return
	}
	bytes, err := processMemory(n.PID(), "VmHWM")
	if err != nil {
		r.t.Fatalf("node %d has exited unexpectedly (%v)", n.ID, err)
	}
	if r.storage(n) == inMemory {
		r.recordPeak(n.ID, bytes)
	}
}

// sampleAnonymousMemory records the peaks of a disk node until its process exits. The resident set includes the mapped state files,
// which do not count toward the limit, and Linux keeps no high-water mark without them.
func (r *run) sampleAnonymousMemory(n *proctest.Node) {
	id, pid := n.ID, n.PID()
	r.samplers.Go(func() {
		highest := 0
		for range time.Tick(10 * time.Millisecond) {
			bytes, err := processMemory(pid, "RssAnon")
			if err != nil || r.t.Context().Err() != nil {
				return
			}
			if bytes > highest {
				highest = bytes
				r.recordPeak(id, bytes)
			}
		}
	})
}

func (r *run) recordPeak(node uint64, bytes int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.history.peaks = append(r.history.peaks, peak{node: node, bytes: bytes, at: time.Now()})
}

// processMemory returns a field of /proc/PID/status in bytes. It fails if the process has exited.
func processMemory(pid int, field string) (int, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	_, line, _ := strings.Cut(string(status), field+":")
	var kib int
	_, err = fmt.Sscan(line, &kib)
	return kib << 10, err
}
