package everything

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/connectraft/connect/internal/state/diskstate"
	"github.com/connectraft/connect/internal/test/proctest"
)

// The values of state.storage.
const (
	inMemory = "memory"
	onDisk   = "disk"
)

func (r *run) storage(n *proctest.Node) string {
	if slices.Contains(r.diskNodes, n) {
		return onDisk
	}
	return inMemory
}

// The tests convert two members to disk in place, one after a shutdown and one after a crash. The
// other two nodes stay in memory, so any three members are a mixed cluster, and one of them can run
// out of memory.
func (r *run) switchAfterShutdown() { r.switchToDisk(r.terminate) }
func (r *run) switchAfterCrash()    { r.switchToDisk(r.kill) }

func (r *run) switchToDisk(stop func(...*proctest.Node)) {
	n := r.randomMemberWith(inMemory)
	stop(n)
	r.diskNodes = append(r.diskNodes, n)
	r.start(n)
}

// requireStorage checks that all groups of a disk node have and report a state file, and that no group of a memory node does.
func (r *run) requireStorage(n *proctest.Node) {
	r.await(fmt.Sprintf("all groups of node %d use the storage %q", n.ID, r.storage(n)), func() bool {
		groups := n.Report().Groups
		for _, g := range groups {
			hasFile := diskstate.Exists(filepath.Join(n.Dir, "state", fmt.Sprint(g.Group)))
			if want := r.storage(n) == onDisk; hasFile != want || (g.StateBytes > 0) != want {
				return false
			}
		}
		return len(groups) > 0
	})
}

// rejoinWithStateFiles moves all members to disk, so that every leader can send its file, and wipes one of them. That member is killed
// once it has installed the first file.
func (r *run) rejoinWithStateFiles() {
	n, diskNodes := r.randomMemberWith(onDisk), slices.Clone(r.diskNodes)
	converted := slices.DeleteFunc(slices.Clone(r.members), func(n *proctest.Node) bool { return r.storage(n) == onDisk })
	for _, n := range converted {
		r.terminate(n)
		r.diskNodes = append(r.diskNodes, n)
		r.start(n)
		r.settle()
	}
	const installed = "state_file=true"
	before := r.timesLogged(n, installed)
	r.rejoin(n)
	r.await(fmt.Sprintf("node %d installs a state file", n.ID), func() bool { return r.timesLogged(n, installed) > before })
	r.kill(n)
	r.start(n)
	r.settle()
	r.t.Logf("  installed %d state files", r.timesLogged(n, installed)-before)

	// The remaining steps need a mixed cluster again.
	r.diskNodes = diskNodes
	for _, n := range converted {
		r.rejoin(n)
		r.settle()
	}
}

// rejoin restarts a node with an empty data directory.
func (r *run) rejoin(n *proctest.Node) {
	r.kill(n)
	r.cluster.Wipe(n)
	r.start(n)
}
