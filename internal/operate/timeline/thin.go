package timeline

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/operate/backup"
)

const (
	// latestKept is the number of the newest full backups that [Thinner.Thin] keeps.
	latestKept = 3
	// fullSpacing is the time between the older full backups that it keeps.
	fullSpacing = 24 * time.Hour
)

// Thinner removes redundant full backups from a directory. A full backup is redundant if the previous
// one and the log restore every time that it does. That is decided by reading and verifying those files.
// Successive calls continue where the last one ended, so each file is normally read once.
//
// A Thinner is not safe for concurrent use, and must not run concurrently with other removals.
type Thinner struct {
	Store backup.Store
	Dir   string
	// Keep is the retention period.
	Keep time.Duration
	// Remove is called for each full backup that is to be removed.
	Remove func(backup.File) error

	// scan has read the files in read, and the full backups that were removed from between them.
	scan    *scan
	read    []backup.File
	lastLog uint64 // the number of the last log backup in read
	// needed has the numbers of the full backups that were found not to be redundant.
	needed map[uint64]bool
}

// fullBackup is a full backup with its header, which is nil if it is corrupted or archived.
type fullBackup struct {
	backup.File
	*backup.Header
}

// candidate is a full backup and the adjacent ones.
type candidate struct{ previous, full, next fullBackup }

// candidateAt returns the candidate for fulls[i], and whether the headers allow its removal. The log
// does not lead from a clean state to a suspect one or back, so the backups at such a change remain. So does
// the first of each binary, which may be unable to replay the log of an earlier one.
func candidateAt(fulls []fullBackup, i int) (candidate, bool) {
	c := candidate{fulls[i-1], fulls[i], fulls[i+1]}
	isReadable := c.previous.Header != nil && c.full.Header != nil && c.next.Header != nil
	if !isReadable || !c.full.hasBinaryOf(c.previous) {
		return c, false
	}
	return c, c.full.Suspect == c.previous.Suspect && c.full.Suspect == c.next.Suspect
}

// hasBinaryOf reports whether nothing in the headers shows that two backups are from different binaries.
func (f fullBackup) hasBinaryOf(other fullBackup) bool {
	return f.Binary == other.Binary && f.Program == other.Program && bytes.Equal(f.Types, other.Types)
}

// distance returns the time between the full backups that remain without the candidate.
func (c candidate) distance() time.Duration { return c.next.Taken.Sub(c.previous.Taken) }

// startsPeriod reports whether the candidate is the first full backup of its UTC day. History expires
// only up to a full backup, so a shorter retention period replaces the day.
func (t *Thinner) startsPeriod(c candidate) bool {
	period := min(fullSpacing, t.Keep)
	return !c.full.Taken.Truncate(period).Equal(c.previous.Taken.Truncate(period))
}

// Thin removes the redundant full backups, except the latest few and the first of each day.
func (t *Thinner) Thin(ctx context.Context) error {
	files, fulls, err := t.list()
	if err != nil {
		return err
	}

	for i := 1; i < len(fulls)-latestKept; i++ {
		c, isAllowed := candidateAt(fulls, i)
		if !isAllowed || t.startsPeriod(c) {
			continue
		}

		isRemoved, err := t.removeIfRedundant(ctx, files, c)
		if err != nil {
			return err
		}
		if isRemoved {
			files = slices.DeleteFunc(files, func(f backup.File) bool { return f == c.full.File })
			fulls = slices.Delete(fulls, i, i+1)
			i-- // the next backup now has this index
		}
	}
	return nil
}

// RemoveOne removes the redundant full backup whose adjacent ones are closest in time, and returns its
// path, or "" if there is none. It keeps the first of a day if they would be more than half the
// retention period apart. Otherwise the log might never expire.
func (t *Thinner) RemoveOne(ctx context.Context) (string, error) {
	files, fulls, err := t.list()
	if err != nil {
		return "", err
	}

	var candidates []candidate
	for i := 1; i < len(fulls)-1; i++ {
		c, isAllowed := candidateAt(fulls, i)
		if isAllowed && (!t.startsPeriod(c) || c.distance() <= t.Keep/2) {
			candidates = append(candidates, c)
		}
	}
	slices.SortStableFunc(candidates, func(a, b candidate) int {
		return cmp.Compare(a.distance(), b.distance())
	})

	for _, c := range candidates {
		if isRemoved, err := t.removeIfRedundant(ctx, files, c); isRemoved || err != nil {
			return c.full.Path, err
		}
	}
	return "", nil
}

// list returns all files of the directory, and the full backups among them.
func (t *Thinner) list() (files []backup.File, fulls []fullBackup, err error) {
	if files, err = backup.ListAll(t.Store, t.Dir); err != nil {
		return nil, nil, err
	}
	for _, f := range files {
		if !f.IsFull {
			continue
		}
		h, err := backup.ReadHeader(t.Store, f.Path)
		if isTemporary(err) {
			return nil, nil, err
		}
		fulls = append(fulls, fullBackup{f, h})
	}
	return files, fulls, nil
}

// isTemporary reports whether a later attempt to read the listed files may succeed.
func isTemporary(err error) bool {
	isUnavailable := errors.Is(err, backup.ErrUnavailable) && !backup.IsArchived(err)
	return isUnavailable || errors.Is(err, os.ErrNotExist)
}

func (t *Thinner) removeIfRedundant(ctx context.Context, files []backup.File, c candidate) (bool, error) {
	if t.needed[c.full.Number] {
		return false, nil
	}

	err := t.readFiles(ctx, files[slices.Index(files, c.previous.File):slices.Index(files, c.next.File)+1])
	if ctx.Err() != nil || isTemporary(err) {
		return false, cmp.Or(ctx.Err(), err)
	}
	if err != nil || !t.isCovered(c.full) {
		if t.needed == nil {
			t.needed = map[uint64]bool{}
		}
		t.needed[c.full.Number] = true
		return false, nil
	}

	t.read = slices.DeleteFunc(t.read, func(f backup.File) bool { return f == c.full.File })
	err = t.Remove(c.full.File)
	return err == nil, err
}

// errDiscontinuous means that a log backup may depend on a full backup other than the first.
var errDiscontinuous = errors.New("timeline: the log is not continuous")

// readFiles makes the scan one of exactly these files, of which the first is a full backup. It fails
// unless all are intact, and the log is continuous.
func (t *Thinner) readFiles(ctx context.Context, files []backup.File) error {
	isPrefix := len(t.read) <= len(files) && slices.Equal(t.read, files[:len(t.read)])
	if len(t.read) == 0 || !isPrefix {
		t.scan, t.read, t.lastLog = newScan(never), nil, 0
	}

	for _, f := range files[len(t.read):] {
		if err := cmp.Or(ctx.Err(), t.readFile(f, files[0].Number)); err != nil {
			t.read = nil
			return err
		}
		t.read = append(t.read, f)
	}
	return nil
}

// readFile adds a file to the scan, which has started at the full backup with the number base.
func (t *Thinner) readFile(f backup.File, base uint64) error {
	c, err := readContent(t.Store, f.Path, never)
	if err != nil {
		return err
	}

	if !f.IsFull {
		// Readers would report a gap if the file that a log backup names were removed.
		isLinked := c.Previous != 0 && (c.Previous <= base || c.Previous == t.lastLog)
		if !isLinked || slices.ContainsFunc(c.parts, func(p part) bool { return p.IsLost() }) {
			return errDiscontinuous
		}
		t.lastLog = f.Number
	}
	if err := t.scan.history.Add(&c.Header); err != nil {
		return err
	}
	return t.scan.add(f, c)
}

// isCovered reports whether the other files of the scan cover all times that a full backup does. That
// needs two facts. The log has reached each of its snapshots, whose spans were then merged into earlier
// ones. And a later log backup, or an equal full backup, shows that no write is missing up to its start.
func (t *Thinner) isCovered(f fullBackup) bool {
	file, isUnchanged := slices.Index(t.scan.intact, f.File), true
	for _, g := range t.scan.groups {
		if slices.ContainsFunc(g.spans, func(sp *span) bool { return sp.first == file }) {
			return false
		}
		isUnchanged = isUnchanged && len(g.spans) <= 1
	}
	return isUnchanged || t.scan.checked >= f.Taken.UnixNano()
}
