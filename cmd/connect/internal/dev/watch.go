package dev

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// fileSet has patterns of path.Match by directory. Tests of Go are never part of it.
type fileSet map[string][]string

func (s fileSet) add(dir string, patterns ...string) {
	s[dir] = slices.Compact(slices.Sorted(slices.Values(append(s[dir], patterns...))))
}

// literal returns the pattern that matches only name.
func literal(name string) string {
	return strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`).Replace(name)
}

// stamp changes when a file is written.
type stamp struct {
	size, modified int64
	mode           fs.FileMode
}

// stamps returns a stamp for each file of the set that exists, by path.
func (s fileSet) stamps() map[string]stamp {
	stamps := map[string]stamp{}
	for dir, patterns := range s {
		for _, pattern := range patterns {
			names, _ := fs.Glob(os.DirFS(dir), pattern) // the build reports a bad pattern
			for _, name := range names {
				if strings.HasSuffix(name, "_test.go") {
					continue
				}
				path := filepath.Join(dir, filepath.FromSlash(name))
				if info, err := os.Stat(path); err == nil && !info.IsDir() {
					stamps[path] = stamp{info.Size(), info.ModTime().UnixNano(), info.Mode()}
				}
			}
		}
	}
	return stamps
}

// watcher notices that files have changed. It polls, which works on every system and file system.
type watcher struct {
	files       fileSet
	built, seen map[string]stamp // at the last call of watch, and at the last look
}

// watch takes the files as they are now for unchanged. Call it before they are read, so that no change is missed. With nil
// it keeps the set that it has.
func (w *watcher) watch(files fileSet) {
	if files != nil {
		w.files = files
	}
	w.built = w.files.stamps()
	w.seen = w.built
}

// hasSettled reports whether the files have changed, but not since the previous call. An editor or git may still be writing
// until then.
func (w *watcher) hasSettled() bool {
	before := w.seen
	w.seen = w.files.stamps()
	return !maps.Equal(w.seen, w.built) && maps.Equal(w.seen, before)
}
