package backup

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A directory in which the log is followed has whole backups and parts of the log. They are called <number>.whole and
// <number>.log, and each has a higher number than those that were begun before it. What was followed while a whole
// backup was made has higher numbers than that, so the newest whole one and everything after it have the newest state.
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

// Chain returns the files that have the newest state, in the order in which they follow each other: a file alone, or
// those of a directory from its newest whole backup on.
func Chain(path string) ([]string, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.IsDir() {
		return []string{path}, nil
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, err
	}
	files := map[uint64]string{}
	var numbers []uint64
	newest := uint64(0)
	for _, e := range entries {
		if number, isWhole, ok := ParseFileName(e.Name()); ok {
			files[number] = filepath.Join(path, e.Name())
			numbers = append(numbers, number)
			if isWhole {
				newest = max(newest, number)
			}
		}
	}
	if newest == 0 {
		return nil, fmt.Errorf("%w: %s has no whole backup", ErrForeign, path)
	}
	slices.Sort(numbers)
	var chain []string
	for _, number := range numbers {
		if number >= newest {
			chain = append(chain, files[number])
		}
	}
	return chain, nil
}

// Ends is how far each group reaches in backups that follow each other.
type Ends map[uint64]End

// End is how far a group reaches.
type End struct {
	Position
	// IsLost says that the log was not followed any further, and what comes after it needs a state first.
	IsLost bool
}

// Add adds a group of the next backup, and reports whether it has anything new. It may begin before the end of what
// there is. If it begins after that, and the log was not lost, a backup is missing.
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
		return false, fmt.Errorf("backup: the log of group %d goes on after index %d, and what comes before it ends at "+
			"%d: a backup is missing between them", g.ID, g.After.Index, end.Index)
	case g.Index < end.Index:
		return false, nil
	}
	e[g.ID] = End{Position: g.Position}
	return g.Index > end.Index, nil
}
