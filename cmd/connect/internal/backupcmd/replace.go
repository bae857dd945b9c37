package backupcmd

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/system/vfs"
)

// If a backup replaces a better one, the previous file gets a second name with a suffix. Each reason
// has its own names, so that one cannot displace the other's files.
const (
	// cleanSuffix marks the last file that a suspect backup has replaced, and that is not suspect itself.
	cleanSuffix = ".clean"
	// keptFormat names the last maxKept files that may have writes which their successors lack. The
	// newest has the number 1.
	keptFormat = "%s.kept-%d"
	maxKept    = 3
)

// link is a variable for tests.
var link = os.Link

// previousFile describes the file that a backup is about to replace.
type previousFile struct {
	*backup.Summary             // nil if the file is missing or empty, or its header is corrupted
	info            os.FileInfo // nil if the file is missing or empty
	isIntact        bool
}

// readPrevious verifies the file at path. It fails if the file exists and is not a backup.
func readPrevious(path string) (previousFile, error) {
	info, err := os.Stat(path) // opening a pipe would block
	switch {
	case errors.Is(err, os.ErrNotExist):
		return previousFile{}, nil
	case err != nil:
		return previousFile{}, err
	case !info.Mode().IsRegular():
		return previousFile{}, fmt.Errorf("%s exists and is not a regular file; refusing to overwrite it "+
			"(omit --output to write to standard output)", path)
	case info.Size() == 0:
		return previousFile{}, nil
	}

	f, err := os.Open(path)
	if err != nil {
		return previousFile{}, err
	}
	defer func() { _ = f.Close() }() // read-only
	s, err := backup.Verify(f, nil)
	if errors.Is(err, backup.ErrUnknownFormat) {
		return previousFile{}, fmt.Errorf("%s exists and is not a backup; refusing to overwrite it", path)
	}
	return previousFile{Summary: s, info: info, isIntact: err == nil}, nil
}

// protect is called just before own replaces the file at path, which was old when this run started. It
// fails if the file is of another cluster. It returns the file's summary if a concurrent run has written
// a newer backup, which must stay. If the file is better than own in another way, protect keeps it under
// a second name, so that a scheduled backup continues to work after a restore or a rollback.
func (t *backupClient) protect(path string, old previousFile, own *backup.Summary) (newer *backup.Summary, err error) {
	now, err := os.Stat(path)
	isUnchanged := err == nil && os.SameFile(old.info, now) && old.info.ModTime().Equal(now.ModTime())
	if !isUnchanged {
		old, err = readPrevious(path)
	}
	if err != nil || old.Summary == nil {
		return nil, err
	}

	// Equal roots prove that two clusters are related. Without them, a cluster that has no generation
	// was bootstrapped, so it descends from no other.
	var history backup.History
	mismatch := errors.Join(history.Add(&old.Header), history.Add(&own.Header))
	mayDescend := own.Cluster == old.Cluster && own.Generation != "" && !errors.Is(mismatch, backup.ErrHistoryReset)
	if own.Root != "" && old.Root != "" {
		mayDescend = own.Cluster == old.Cluster && own.Root == old.Root
	}

	switch {
	case mismatch != nil && !mayDescend:
		return nil, fmt.Errorf("the file may be the only copy of another cluster's data, and was not replaced: %w; "+
			"check --config, --admin and $CONNECT_CONFIG, restore this backup, or choose another file", mismatch)
	case !old.isIntact:
		return nil, nil
	case mismatch == nil && !isUnchanged && isNewer(old.Summary, own):
		// An unchanged file never counts as newer. After a rollback, it would block every later backup.
		return old.Summary, nil
	}

	// A concurrent run that started earlier may have captured some groups later.
	isRolledBack := isUnchanged && isBehind(own, old.Summary)
	if mismatch != nil || isRolledBack {
		err = t.keepAhead(path, old.Summary)
	}
	if err == nil && own.Suspect != "" && old.Suspect == "" {
		err = t.keep(path, path+cleanSuffix, old.Summary)
	}
	return nil, err
}

// isNewer reports whether a has every write that was acknowledged before b started. Both are backups of one cluster.
//
// A higher index in the group that both have captured first proves that, even if the sources' clocks differ. The other groups prove
// nothing, because a slow backup captures them late.
func isNewer(a, b *backup.Summary) bool {
	isComparable := len(a.Groups) > 0 && len(b.Groups) > 0 && a.Groups[0].ID == b.Groups[0].ID
	if isComparable && a.Groups[0].Index != b.Groups[0].Index {
		return a.Groups[0].Index > b.Groups[0].Index
	}
	return a.Taken.After(b.Taken)
}

// isBehind reports whether any group has a lower index in a than in b. Both are backups of one cluster.
func isBehind(a, b *backup.Summary) bool {
	indexes := make(map[uint64]uint64)
	for _, g := range b.Groups {
		indexes[g.ID] = g.Index
	}
	return slices.ContainsFunc(a.Groups, func(g backup.Content) bool { return g.Index < indexes[g.ID] })
}

// keepAhead keeps the backup s at path as number 1, after it has renumbered the earlier ones.
func (t *backupClient) keepAhead(path string, s *backup.Summary) error {
	name := func(number int) string { return fmt.Sprintf(keptFormat, path, number) }
	free := 1 // the first unused number, or else the last one
	for free < maxKept && !isMissing(t.store, name(free)) {
		free++
	}
	for number := free; number > 1; number-- {
		if err := os.Rename(name(number-1), name(number)); err != nil {
			return err
		}
	}
	return t.keep(path, name(1), s)
}

// keep durably gives the backup s at path a second name, in place of any file of that name. It copies
// the file if it cannot create a hard link.
func (t *backupClient) keep(path, name string, s *backup.Summary) error {
	t.Logf("the previous backup may have data that the new one lacks: keeping it as %s", name)
	_ = os.Remove(name) // if it remains, the copy replaces it
	if err := link(path, name); err == nil {
		return vfs.OS{}.SyncName(name)
	}

	in, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }() // read-only
	out, err := createTemp(name)
	if err != nil {
		return err
	}
	defer removeTemp(out) // it does nothing after Publish has renamed the file
	if _, err := io.Copy(out, in); err != nil {
		return err
	}
	return tempFile{File: out, path: name}.Publish(s)
}

// resolveLinks returns the file that path refers to, or path itself if the file does not exist.
func resolveLinks(path string) string {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
	}
	return path
}
