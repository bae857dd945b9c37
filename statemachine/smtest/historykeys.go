package smtest

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
)

// indexEntries holds the sorted entries that each index has had at any time during a run, by the index's name.
type indexEntries map[string][]string

func (e indexEntries) collect(r *replica) {
	if m, ok := r.machine.(indexVerifier); ok {
		for name, entries := range m.IndexEntries() {
			entries = append(entries, e[name]...)
			slices.Sort(entries)
			e[name] = slices.Compact(entries)
		}
	}
}

// checkKeys adds the checksums of a run to h.keys, and returns an error if one differs from the recorded checksum. The outcomes do not
// show an edited key function, because a replay builds all entries with it.
func (h *historyTest) checkKeys(path string, run int, entries indexEntries) error {
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		id := fmt.Sprintf("%s, run %d, index %s", filepath.Base(path), run+1, name)
		h.keys[id] = fmt.Sprintf("%.8x", sha256.Sum256([]byte(strings.Join(entries[name], "\n"))))
		if recorded, ok := h.recordedKeys[id]; ok && recorded != h.keys[id] {
			return fmt.Errorf("%s: the keys of the index %s have changed, so existing rows would not be found. Restore its key function "+
				"and the writes, and add an index with another name; see docs/tables.md.\nIf it was never deployed, delete the file", path, name)
		}
	}
	return nil
}
