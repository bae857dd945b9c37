package dev

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// fileSet maps directories to path.Match patterns. Go test files are always excluded.
type fileSet map[string][]string

func (s fileSet) add(dir string, patterns ...string) {
	s[dir] = slices.Compact(slices.Sorted(slices.Values(append(s[dir], patterns...))))
}

// literal escapes the pattern metacharacters in name.
func literal(name string) string {
	return strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`).Replace(name)
}

// stamp is the file metadata used to detect modifications.
type stamp struct {
	size, modified int64
	mode           fs.FileMode
}

// stamps returns the stamps of all matching files, keyed by path.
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

// watcher detects file changes by polling, which works on every OS and file system.
type watcher struct {
	files       fileSet
	built, seen map[string]stamp // stamps at the last watch call and at the last poll
}

// watch records the files' current state as the baseline. Call it before the build, so that no change is missed. If files is nil,
// the previous set is kept.
func (w *watcher) watch(files fileSet) {
	if files != nil {
		w.files = files
	}
	w.built = w.files.stamps()
	w.seen = w.built
}

// hasSettled reports whether the files differ from the baseline and are unchanged since the previous call. The delay lets an
// editor or git finish writing.
func (w *watcher) hasSettled() bool {
	before := w.seen
	w.seen = w.files.stamps()
	return !maps.Equal(w.seen, w.built) && maps.Equal(w.seen, before)
}
