package everything

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/connectraft/connect/internal/state/boltfile"
	"github.com/connectraft/connect/internal/test/proctest"
)

// corruptStates corrupts the state files of a running node in turn. The node must rebuild each without a restart, and the oracles
// require that no client or backup has seen a corrupt value.
func (r *run) corruptStates() {
	n, corrupted := r.randomMemberWith(onDisk), 0
	for _, g := range n.Report().Groups {
		if r.corruptState(n, g.Group) {
			corrupted++
		}
	}
	if r.t.Logf("  rebuilt %d state files", corrupted); corrupted == 0 {
		r.t.Fatalf("found no entries in the state files of node %d", n.ID)
	}
}

// corruptState corrupts a group's state file, and waits until the node has rebuilt it. It returns false if the group has no entries.
func (r *run) corruptState(n *proctest.Node, group uint64) bool {
	const detected, rebuilt = "on-disk state is corrupted, rebuilding it from a peer", "on-disk state rebuilt"
	detections, rebuilds, hasEntries := r.timesLogged(n, detected), r.timesLogged(n, rebuilt), false
	// The corruption is repeated, because a running commit or compaction may replace the pages with intact copies.
	r.await(fmt.Sprintf("node %d detects the corruption of group %d", n.ID, group), func() bool {
		file, err := os.OpenFile(filepath.Join(n.Dir, "state", fmt.Sprint(group), boltfile.MapsFile), os.O_RDWR, 0)
		if err == nil {
			defer func() { must(r.t, file.Close()) }()
		}
		if r.timesLogged(n, detected) > detections { // checked after opening, so that the rebuilt file is never corrupted
			return true
		}
		must(r.t, err)
		content, err := io.ReadAll(file)
		must(r.t, err)
		for _, at := range elementOffsets(content) {
			_, err := file.WriteAt([]byte{content[at] + 1}, int64(at))
			must(r.t, err)
			hasEntries = true
		}
		return !hasEntries
	})
	if hasEntries {
		r.await(fmt.Sprintf("node %d rebuilds group %d", n.ID, group), func() bool { return r.timesLogged(n, rebuilt) > rebuilds })
	}
	return hasEntries
}

// elementOffsets finds the elements with short string keys in a state file. Each is preceded by
//
//	's' │ key │ u32 checksum │ 0 │ CBOR header of the key │ key
func elementOffsets(file []byte) (offsets []int) {
	const cborText, keyMax, checksumAndZero = 0x60, 23, 5
	for at := boltfile.PageBytes; at < len(file)-keyMax-1; at++ {
		size := int(file[at]) - cborText
		if size < 1 || size > keyMax || file[at-1] != 0 {
			continue
		}
		if sortKey := "s" + string(file[at+1:][:size]); bytes.HasSuffix(file[:at-checksumAndZero], []byte(sortKey)) {
			offsets = append(offsets, at+1+size)
		}
	}
	return offsets
}

func (r *run) timesLogged(n *proctest.Node, message string) int {
	log, err := os.ReadFile(n.Log)
	must(r.t, err)
	return bytes.Count(log, []byte(message))
}
