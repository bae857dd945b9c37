package backupcmd

import (
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/internal/operate/backup"
)

const (
	// staleDirAge is the age at which a continuous backup is reported as stale. It must exceed maxFollowPeriod.
	staleDirAge = time.Minute
	// staleFileAge is the age at which a backup file is reported as old. It is also the tolerated gap between the start of a
	// backup and its file's modification time, in addition to the transfer time at minBytesPerSecond.
	staleFileAge      = time.Hour
	minBytesPerSecond = 1 << 20
)

// fileAgeText returns a warning if the backup is old. The modification time can be misleading, since copying resets it.
func fileAgeText(path string, s *backup.Summary) string {
	age := time.Since(s.Taken)
	if age < staleFileAge {
		return ""
	}
	text := fmt.Sprintf("the state is %s old", ageText(age))
	transferTime := time.Duration(s.Bytes/minBytesPerSecond) * time.Second
	if info, err := os.Stat(path); err == nil && info.ModTime().Sub(s.Taken) > staleFileAge+transferTime {
		text += fmt.Sprintf(", although the file is dated %s: it is a copy of an older backup, or a clock is wrong",
			info.ModTime().UTC().Format(time.RFC3339))
	}
	return text + "\n"
}

// ageText returns a warning if the latest state in a backup file or directory is stale, or if files were not verified.
func (v *Verified) ageText(path string, now time.Time) string {
	if !v.isDirectory {
		return fileAgeText(path, v.Full)
	}
	text := ""
	if v.last.Lagging && v.last.Taken.After(v.checked) {
		text = fmt.Sprintf("the last entries are from member %d, which was lagging or partitioned: acknowledged writes may be missing\n",
			v.last.Member)
	}
	if v.isIncomplete {
		text += "the directory is INCOMPLETE: some files were deleted or not copied, so their writes are missing\n"
	}
	if v.mayLackLogs {
		text += gapWarning
	}
	if v.hasArchived {
		text += "some older files are archived: they were not verified, and the ranges exclude them\n"
	}
	if age := now.Sub(v.AsOf()); age >= staleDirAge {
		text += fmt.Sprintf("the state is %s old: if the cluster has run since, connect backup --follow has not kept this "+
			"directory up to date\n", ageText(age))
	}
	return text
}

// checkAge enforces --max-age. A limit of 0 disables the check.
func checkAge(path string, now, asOf time.Time, limit time.Duration) error {
	if age := now.Sub(asOf); limit > 0 && age > limit {
		return cli.Failf("%s is TOO OLD: its state is as of %s (%s ago), and --max-age is %s", path, asOf.Format(time.RFC3339),
			ageText(age), ageText(limit))
	}
	return nil
}

// readAsOf returns the time up to which a backup contains all writes, assuming that it is intact. It reads only the header of the
// full backup, and the log backups that are newer than the [backup.CheckedName] file.
func readAsOf(store backup.Store, path string, allowsGaps bool) (asOf time.Time, err error) {
	files, checked, err := listChain(store, path, allowsGaps)
	if err != nil {
		return asOf, err
	}
	full, err := backup.ReadHeader(store, files[0])
	if err != nil {
		return asOf, err
	}
	var history backup.History
	_ = history.Add(full) // the first header always matches
	asOf, logs, chain := full.Taken, files[1:], numbered(files)
	if checked.Confirms(fileNumber(files[len(files)-1]), &history) && checked.Taken.After(asOf) {
		asOf, logs = checked.Taken, slices.DeleteFunc(logs, func(log string) bool { return fileNumber(log) <= checked.Follows })
	}
	for _, log := range logs {
		s, err := verifyFile(store, log)
		if err != nil || slices.ContainsFunc(s.Groups, func(g backup.Content) bool { return g.IsLost() }) {
			return asOf, err
		}
		if s.LacksPrevious(chain, chain[0].Number) && !allowsGaps {
			return asOf, gapError(log, &s.Header)
		}
		if !s.Lagging {
			asOf = s.Taken
		}
	}
	return asOf, nil
}

func printAsOf(w io.Writer, asJSON bool, path string, asOf time.Time) error {
	if asJSON {
		return writeJSON(w, map[string]time.Time{"as_of": asOf})
	}
	_, err := fmt.Fprintf(w, "%s is as of %s; its contents were not verified\n", path, asOf.Format(time.RFC3339))
	return err
}
