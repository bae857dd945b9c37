package backup

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// A continuous backup directory contains full backups, <number>.whole, and log backups, <number>.log. Files are numbered in the
// order in which they were started. Entries received during a full backup go into files with higher numbers, so the newest full
// backup and all later files restore the latest state.
const (
	fullSuffix = ".whole"
	logSuffix  = ".log"
)

// LockName names the file that excludes other writers from a directory.
const LockName = "lock"

// FileName returns the name of a full or log backup with the given sequence number.
func FileName(number uint64, isFull bool) string {
	if isFull {
		return fmt.Sprintf("%010d%s", number, fullSuffix)
	}
	return fmt.Sprintf("%010d%s", number, logSuffix)
}

// ParseFileName is the inverse of FileName. It rejects all other names.
func ParseFileName(name string) (number uint64, isFull, ok bool) {
	isFull = strings.HasSuffix(name, fullSuffix)
	_, err := fmt.Sscanf(name, "%d", &number)
	return number, isFull, err == nil && FileName(number, isFull) == name
}

// Chain returns the files needed to restore the latest state, in order: path itself if it is a file, otherwise the directory's
// newest full backup and all later files.
func Chain(store Store, path string) ([]string, error) {
	isDir, err := store.IsDir(path)
	if err != nil {
		return nil, err
	}
	if !isDir {
		return []string{path}, nil
	}
	files, err := List(store, path)
	if err != nil {
		return nil, err
	}
	var chain []string
	for _, f := range files {
		if f.IsFull {
			chain = nil
		}
		chain = append(chain, f.Path)
	}
	return chain, nil
}

// File is a numbered file in a continuous backup directory.
type File struct {
	Path   string
	Number uint64
	IsFull bool
}

// timestampMin is the lowest number that may be a timestamp in a file name, as in 1798345847.log or 2026122704.log.
const timestampMin = 1_000_000_000

// isForeign reports whether a file is another program's log, named after a timestamp. A file with a lower number counts as a
// backup whatever its content, so that corruption is reported.
func (f File) isForeign(store Store) bool {
	if f.IsFull || f.Number < timestampMin {
		return false
	}
	_, err := ReadHeader(store, f.Path)
	return errors.Is(err, ErrUnknownFormat)
}

// List returns the oldest full backup in dir and all later files, in order.
func List(store Store, dir string) ([]File, error) {
	files, err := listSettled(store, dir)
	if err != nil {
		return nil, err
	}
	first := slices.IndexFunc(files, func(f File) bool { return f.IsFull })
	if first < 0 {
		return nil, fmt.Errorf("%w: %s contains no full backup written by connect backup --follow; "+
			"for a single backup, specify the file", ErrUnknownFormat, dir)
	}
	return files[first:], nil
}

// listSettled is like ListAll, but confirms any gap in the numbering. A listing is not atomic: of the files that are added
// meanwhile, it may skip one and include the next. A later listing has all logs up to the newest file of an earlier one.
func listSettled(store Store, dir string) ([]File, error) {
	const repeatsMax = 3 // pruning may change every listing
	files, err := ListAll(store, dir)

	var previous []File
	for i := 0; i < repeatsMax && err == nil && len(files) > 0; i++ {
		newest := files[len(files)-1].Number
		if hasGap := newest-files[0].Number >= uint64(len(files)); !hasGap || slices.Equal(files, previous) {
			break
		}

		previous = files
		files, err = ListAll(store, dir)
		files = slices.DeleteFunc(files, func(f File) bool { return f.Number > newest && !f.IsFull })
	}
	return files, err
}

// ListAll is like List, but includes log backups that precede the oldest full backup and therefore cannot be restored.
func ListAll(store Store, dir string) ([]File, error) {
	names, err := store.Names(dir)
	var files []File
	for _, name := range names {
		number, isFull, ok := ParseFileName(name)
		f := File{store.Join(dir, name), number, isFull}
		if ok && !f.isForeign(store) {
			files = append(files, f)
		}
	}
	slices.SortStableFunc(files, func(a, b File) int { return cmp.Compare(a.Number, b.Number) })
	return files, err
}

// LastClean returns the last full backup in files that is not suspect, or the zero File. It skips
// missing files and corrupted headers. If the store cannot deliver a header, it returns that file and
// the error.
func LastClean(store Store, files []File) (File, error) {
	for _, f := range slices.Backward(files) {
		if !f.IsFull {
			continue
		}
		h, err := ReadHeader(store, f.Path)
		isClean := err == nil && h.Suspect == ""
		if isClean || errors.Is(err, ErrUnavailable) {
			return f, err
		}
	}
	return File{}, nil
}

// LacksPrevious reports whether the file that a log backup continues is missing from files, although it is newer than the full backup
// with the number base.
func (h *Header) LacksPrevious(files []File, base uint64) bool {
	_, found := slices.BinarySearchFunc(files, h.Previous, func(f File, number uint64) int { return cmp.Compare(f.Number, number) })
	return h.Previous > base && !found
}

// Cut selects the data to restore for a group: one snapshot, and the subsequent entries up to Last.
type Cut struct {
	State uint64 // snapshot index
	Last  Position
}

// Ends tracks the last position of each group in a sequence of backups.
type Ends map[uint64]End

// End is the last position of a group that has been backed up.
type End struct {
	Position
	// IsLost is set if the subsequent entries are unavailable. The group's backup can resume only with a snapshot.
	IsLost bool
}

// AcceptGap marks a group's log as lost if g does not continue it. Add then ignores g instead of failing.
func (e Ends) AcceptGap(g *Group) {
	if end, seen := e[g.ID]; seen && g.After.Index > end.Index {
		e[g.ID] = End{Position: end.Position, IsLost: true}
	}
}

// Add adds a group of the next backup, and reports whether it contains new data. The group's data may overlap earlier data. A gap
// means that a backup is missing, unless the log was lost.
func (e Ends) Add(g *Group) (isNew bool, err error) {
	end, seen := e[g.ID]
	switch {
	case g.IsLost():
		end.IsLost = true
		e[g.ID] = end
		return false, nil
	case g.IsLog() && end.IsLost:
		return false, nil
	case g.IsLog() && (!seen || g.After.Index > end.Index):
		return false, fmt.Errorf("backup: the log of group %d resumes after index %d, but the preceding data ends at %d: "+
			"a backup file is missing", g.ID, g.After.Index, end.Index)
	case g.Index < end.Index:
		return false, nil
	}
	e[g.ID] = End{Position: g.Position}
	return g.Index > end.Index, nil
}
