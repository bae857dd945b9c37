package recovery

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/connectraft/connect/internal/system/datadir"
	"github.com/connectraft/connect/internal/system/vfs"
)

// checkSoleVoter distinguishes a finished recovery from a sole voter with corrupt data. Both have the same membership.
func (v *Verdict) checkSoleVoter() {
	for i := range v.Groups {
		c := &v.Groups[i]
		if g := v.Target.Groups[c.Group]; g.hasAllEntries && g.ahead == nil {
			c.Present, c.HasQuorum = c.Voters, true // the repair loses nothing
		}
	}

	for _, id := range groupsOf([]*Survivor{v.Target}) {
		switch g := v.Target.Groups[id]; {
		case g.Unusable != "":
			// A finished recovery leaves the groups that it could not recover with their former voters.
			if slices.Equal(g.State.GetVoters(), []uint64{v.Target.ReplicaID}) {
				v.lostGroupErr = fmt.Errorf("group %d cannot be recovered from its only voter: restore a backup", id)
			}
		case g.hasCustomState && g.ahead != nil:
			// The node saves this snapshot when it finds its store ahead of the log, even if the log looks intact.
			v.Done, v.repairsLog = false, true
			for i := range v.Groups {
				v.Groups[i].HasQuorum = false // all groups share the WAL, so each may have lost writes
			}
		case g.isLogCorrupt:
			v.Done, v.repairsLog = false, true
			if g.hasCustomState && g.skipTo == nil { // the node has not saved a snapshot that replaces the lost entries
				v.Objections = append(v.Objections, fmt.Sprintf("the store in %s may be ahead of the corrupt log: "+
					"see \"Repair a single voter\" in docs/incidents.md", datadir.StatePath(v.Target.Dir, id)))
			}
		}
	}
}

// saveWAL durably copies the WAL of the data directory dir to a new subdirectory, whose path is to. The repair may discard
// the intact entries after a gap, and a sole voter may have their only copy.
func saveWAL(dir, to string) error {
	files, from := vfs.OS{}, datadir.WALPath(dir)
	entries, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	if err := files.MkdirAll(to); err != nil {
		return err
	}

	for _, entry := range entries {
		if entry.IsDir() { // such as lost+found, which the node's user cannot read
			continue
		}
		data, err := salvageFile(files, filepath.Join(from, entry.Name()))
		if err == nil {
			err = os.WriteFile(filepath.Join(to, entry.Name()), data, 0o600)
		}
		if err != nil {
			return err
		}
	}
	return files.SyncTree(to) // MkdirAll has fsynced its name
}

// blockBytes is the unit in which a read fails: one page of the kernel's cache.
const blockBytes = 4 << 10

// salvageFile returns the content of a file, with zeros in place of unreadable blocks. The WAL's own scan sees the same bytes.
func salvageFile(files vfs.FS, path string) ([]byte, error) {
	file, err := files.OpenFile(path, os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	size, err := file.Size()
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}

	data := make([]byte, size)
	for at := int64(0); at < size; at += blockBytes {
		block := data[at:min(at+blockBytes, size)]
		if n, _ := file.ReadAt(block, at); n < len(block) {
			clear(block)
		}
	}
	return data, file.Close()
}
