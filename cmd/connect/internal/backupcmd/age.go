package backupcmd

import (
	"fmt"
	"os"
	"time"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/internal/operate/backup"
)

const (
	// silentAge is the age from which a directory is no longer taken to be followed. It is checked every second.
	silentAge = time.Minute
	// oldAge is the age from which the age of a single backup is mentioned. It is also how much later than the beginning of
	// a backup its file may be dated, besides a second for each slowBytes.
	oldAge    = time.Hour
	slowBytes = 1 << 20
)

// fileAgeText says how old the state in a backup file is, if it is old. A copy or a download has a new date, which
// makes it look recent.
func fileAgeText(path string, s *backup.Summary) string {
	age := time.Since(s.Taken)
	if age < oldAge {
		return ""
	}
	text := fmt.Sprintf("the state is %s old", ageText(age))
	if info, err := os.Stat(path); err == nil && info.ModTime().Sub(s.Taken) > oldAge+time.Duration(s.Bytes/slowBytes)*time.Second {
		text += fmt.Sprintf(", although the file is dated %s: it is a copy of an older backup, or a clock is wrong",
			info.ModTime().UTC().Format(time.RFC3339))
	}
	return text + "\n"
}

// ageText says how old the newest state of a backup file or a directory is, if it is old.
func (v *Verified) ageText(path string, now time.Time) string {
	if !v.isDirectory {
		return fileAgeText(path, v.Full)
	}
	text := ""
	if v.last.Lags && v.last.Taken.After(v.checked) {
		text = fmt.Sprintf("the last entries are from member %d, which was lagging or partitioned: acknowledged writes may be missing\n",
			v.last.Member)
	}
	if age := now.Sub(v.AsOf()); age >= silentAge {
		text += fmt.Sprintf("the state is %s old: if the cluster has run since, connect backup --follow has not kept this "+
			"directory up to date\n", ageText(age))
	}
	return text
}

// checkAge fails if a state is older than limit; 0 = no limit.
func checkAge(path string, now, asOf time.Time, limit time.Duration) error {
	if age := now.Sub(asOf); limit > 0 && age > limit {
		return cli.Failf("%s is TOO OLD: its state is as of %s (%s ago), and --max-age is %s", path, asOf.Format(time.RFC3339),
			ageText(age), ageText(limit))
	}
	return nil
}
