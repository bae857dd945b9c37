package backup

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A directory of continuous backups has whole backups, <number>.whole, and parts of the log, <number>.log. Numbers grow
// in the order in which the files were started. Log that was received while a whole backup was being made has higher
// numbers than that backup, so the newest whole backup and all files after it give the newest state.
const (
	wholeSuffix = ".whole"
	logSuffix   = ".log"
)

// FileName returns the name of a backup with a number.
func FileName(number uint64, isWhole bool) string {
	if isWhole {
		return fmt.Sprintf("%010d%s", number, wholeSuffix)
	}
	return fmt.Sprintf("%010d%s", number, logSuffix)
}

// ParseFileName accepts exactly what FileName makes.
func ParseFileName(name string) (number uint64, isWhole, ok bool) {
	isWhole = strings.HasSuffix(name, wholeSuffix)
	_, err := fmt.Sscanf(name, "%d", &number)
	return number, isWhole, err == nil && FileName(number, isWhole) == name
}

// Chain returns the files that give the newest state, in order: path itself if it is a file, else the directory's
// newest whole backup and all files after it.
func Chain(path string) ([]string, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.IsDir() {
		return []string{path}, nil
	}
	files, err := List(path)
	if err != nil {
		return nil, err
	}
	var chain []string
	for _, f := range files {
		if f.IsWhole {
			chain = nil
		}
		chain = append(chain, f.Path)
	}
	return chain, nil
}

// File is a numbered file of a directory.
type File struct {
	Path    string
	Number  uint64
	IsWhole bool
}

// timestampMin is the lowest number that may be a time in a file name, as in 1798345847.log or 2026122704.log.
const timestampMin = 1_000_000_000

// isForeign reports whether a file is another program's log, named after a time. A file with a lower number counts as a
// backup whatever its content, so that corruption is reported.
func (f File) isForeign() bool {
	if f.IsWhole || f.Number < timestampMin {
		return false
	}
	_, err := ReadHeader(f.Path)
	return errors.Is(err, ErrForeign)
}

// List returns the oldest whole backup of a directory and all files after it, in order.
func List(dir string) ([]File, error) {
	files, err := ListAll(dir)
	if err != nil {
		return nil, err
	}
	first := slices.IndexFunc(files, func(f File) bool { return f.IsWhole })
	if first < 0 {
		return nil, fmt.Errorf("%w: %s contains no full backup written by connect backup --follow; "+
			"for a single backup, specify the file", ErrForeign, dir)
	}
	return files[first:], nil
}

// ListAll is like List, but includes the parts of the log before the oldest whole backup, which restore nothing.
func ListAll(dir string) ([]File, error) {
	entries, err := os.ReadDir(dir)
	var files []File
	for _, e := range entries {
		number, isWhole, ok := ParseFileName(e.Name())
		f := File{filepath.Join(dir, e.Name()), number, isWhole}
		if ok && !f.isForeign() {
			files = append(files, f)
		}
	}
	slices.SortStableFunc(files, func(a, b File) int { return cmp.Compare(a.Number, b.Number) })
	return files, err
}

// Cut selects a part of a group from a sequence of backups: one state, and the log after it up to an entry.
type Cut struct {
	State uint64 // the index of the state
	Last  Position
}

// Ends tracks how far each group reaches in a sequence of backups.
type Ends map[uint64]End

// End is how far a group reaches.
type End struct {
	Position
	// IsLost says that the log broke off here. The group can continue only with a whole state.
	IsLost bool
}

// Add adds a group of the next backup, and reports whether it has anything new. The group's data may overlap what was
// added before. A gap means that a backup is missing, unless the log was lost.
func (e Ends) Add(g *Group) (isNew bool, err error) {
	end, begun := e[g.ID]
	switch {
	case g.IsLost():
		end.IsLost = true
		e[g.ID] = end
		return false, nil
	case g.IsLog() && end.IsLost:
		return false, nil
	case g.IsLog() && (!begun || g.After.Index > end.Index):
		return false, fmt.Errorf("backup: the log of group %d resumes after index %d, but the preceding data ends at %d: "+
			"a backup file is missing", g.ID, g.After.Index, end.Index)
	case g.Index < end.Index:
		return false, nil
	}
	e[g.ID] = End{Position: g.Position}
	return g.Index > end.Index, nil
}
