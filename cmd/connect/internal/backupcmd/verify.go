package backupcmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/operate/timeline"
)

func newBackupVerify() *cobra.Command {
	var asJSON, isAgeOnly, allowsGaps bool
	var maxAge string
	command := &cobra.Command{Use: "verify FILE|DIR", Short: "Verify a backup and summarize its contents",
		Args: cobra.ExactArgs(1),
		Long: `Read a backup and verify all checksums. No running cluster is required. For a directory created with
--follow, verify all files and list the time ranges that connect restore --until can restore.
The backup may be in an object store: s3://BUCKET/PREFIX.

Always copy an entire directory. It is INCOMPLETE if files of the latest state are missing, but a local copy that lacks only
its newest files gets a warning. An older missing log leaves a gap in the ranges. With --json, as_of is the time up to
which all groups are covered, ranges lists the restorable periods, and suspect says why a backup may be wrong.

Exit codes: 0 the backup is intact; 1 it is corrupted, incomplete or too old; 2 the input is unreadable or not a backup.`}
	command.Flags().BoolVar(&asJSON, "json", false, "print the result as one JSON object")
	command.Flags().StringVar(&maxAge, "max-age", "0s", "fail if the latest state is older than this `duration`, "+
		"such as 5m or 2d; 0s = no limit")
	command.Flags().BoolVar(&isAgeOnly, "age-only", false, "check only the age, without downloading or verifying the history")
	command.Flags().BoolVar(&allowsGaps, "allow-gaps", false, allowGapsUsage)
	command.RunE = func(c *cobra.Command, args []string) error {
		limit, err := parsePeriod(maxAge)
		if err != nil {
			return fmt.Errorf("--max-age %q: %w", maxAge, err)
		}
		started := time.Now() // a continuous backup may add files during the verification
		store, err := storeOf(c.Context(), args[0])
		if err != nil {
			return err
		}
		isDir, err := store.IsDir(args[0])
		if err != nil {
			return err
		}
		if err := cli.ResetSignals(c.Context()); err != nil {
			return err
		}
		if isAgeOnly {
			asOf, err := readAsOf(store, args[0], allowsGaps)
			if errors.Is(err, os.ErrNotExist) { // see verifyLatest
				asOf, err = readAsOf(store, args[0], allowsGaps)
			}
			if err != nil {
				return err
			}
			return cmp.Or(printAsOf(c.OutOrStdout(), asJSON, args[0], asOf), checkAge(args[0], started, asOf, limit))
		}
		if !isDir {
			s, err := verifyFile(store, args[0])
			if err != nil {
				return err
			}
			warnIfSuspect(c.ErrOrStderr(), store, args[0], s.Suspect)
			if err = printBackup(c.OutOrStdout(), s, asJSON, args[0]); err == nil && !asJSON {
				_, err = io.WriteString(c.OutOrStdout(), fileAgeText(args[0], s))
			}
			return cmp.Or(err, checkAge(args[0], started, s.Taken, limit))
		}
		v, err := verifyDirectory(store, args[0], allowsGaps)
		if err != nil {
			return err
		}
		warnIfSuspect(c.ErrOrStderr(), store, v.files[0], v.Full.Suspect)
		return cmp.Or(v.print(c.OutOrStdout(), asJSON, args[0], started), checkAge(args[0], started, v.AsOf(), limit))
	}
	return command
}

// verifyDirectory verifies both the latest state and the retained history.
func verifyDirectory(store backup.Store, dir string, allowsGaps bool) (*Verified, error) {
	v, err := verifyLatest(store, dir, allowsGaps)
	coverage, scanErr := timeline.Scan(store, dir)
	switch {
	case scanErr != nil:
		return nil, cmp.Or(err, scanErr)
	case err != nil:
		return nil, fmt.Errorf("%w\n%s", err, strings.TrimSpace(rangesText(coverage.Ranges, time.UTC)))
	}
	// connect backup --follow may have removed expired files meanwhile.
	if corruption := slices.DeleteFunc(coverage.FileErrors, func(err error) bool { return errors.Is(err, os.ErrNotExist) }); len(corruption) > 0 {
		return nil, cli.Failf("the history in %s is CORRUPTED, but the latest state is intact: %w\n%s", dir, errors.Join(corruption...),
			strings.TrimSpace(rangesText(coverage.Ranges, time.UTC)))
	}
	v.ranges, v.hasArchived = coverage.Ranges, coverage.HasArchived
	return v, nil
}

func verifyFile(store backup.Store, name string) (*backup.Summary, error) {
	f, err := store.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	return verifyStream(name, f)
}

// verifyStream verifies the backup in r. name is used in error messages.
func verifyStream(name string, r io.Reader) (*backup.Summary, error) {
	s, err := backup.Verify(r, nil)
	if corruption, ok := errors.AsType[*backup.CorruptionError](err); ok {
		return nil, cli.Failf("%s is CORRUPTED: %w", name, corruption)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return s, nil
}

// Verified describes a verified full backup and, for a directory, the log files that follow it.
type Verified struct {
	store        backup.Store
	files        []string
	Full, last   *backup.Summary
	history      backup.History
	logBytes     int64 // the size of the log files
	logDataBytes int64 // the uncompressed size of their data
	Ends         backup.Ends
	taken        map[uint64]time.Time // per group, the start time of the last file that brought it up to date
	digests      []byte               // concatenated digests of all files
	isDirectory  bool
	checked      time.Time        // when an up-to-date member last confirmed that the backup was current
	ranges       []timeline.Range // set only by verifyDirectory
	hasArchived  bool             // set only by verifyDirectory
	isIncomplete bool             // files are missing
	mayLackLogs  bool             // a log backup that names no predecessor follows an unused number
	gapAt        time.Time        // AsOf before the first accepted gap, or zero
}

// Verify verifies the files needed to restore the latest state.
func Verify(path string) (*Verified, error) {
	store, err := storeOf(context.Background(), path)
	if err != nil {
		return nil, err
	}
	return verifyLatest(store, path, false)
}

func verifyLatest(store backup.Store, path string, allowsGaps bool) (*Verified, error) {
	v, err := verifyChain(store, path, allowsGaps)
	if errors.Is(err, os.ErrNotExist) { // connect backup --follow may have replaced the files with a new full backup
		return verifyChain(store, path, allowsGaps)
	}
	return v, err
}

func fileNumber(path string) uint64 {
	number, _, _ := backup.ParseFileName(filepath.Base(path))
	return number
}

func verifyChain(store backup.Store, path string, allowsGaps bool) (*Verified, error) {
	files, checked, err := listChain(store, path, allowsGaps)
	if err != nil {
		return nil, err
	}
	v := &Verified{store: store, files: files, Ends: make(backup.Ends), taken: make(map[uint64]time.Time)}
	chain := numbered(files)
	for i, name := range files {
		s, err := verifyFile(store, name)
		if err == nil && i > 0 {
			err = v.checkPrevious(chain, i, &s.Header, checked, allowsGaps)
		}
		if err == nil {
			if addErr := v.add(s, allowsGaps); addErr != nil {
				err = cli.Failf("%s: %w", name, addErr)
			}
		}
		if err != nil && i > 0 && !errors.Is(err, backup.ErrUnavailable) {
			return nil, fmt.Errorf("%w\nthe earlier files are intact and cover writes up to %s: to use them, copy the directory, "+
				"omitting this file and all higher-numbered files", err, v.AsOf().Format(time.RFC3339))
		}
		if err != nil {
			return nil, err
		}
	}
	v.isDirectory, v.isIncomplete = files[0] != path, lacksFiles(files, checked) || !v.gapAt.IsZero()
	if checked.Confirms(fileNumber(files[len(files)-1]), &v.history) && checked.Taken.After(v.checked) {
		v.checked = checked.Taken
	}
	return v, nil
}

func (v *Verified) add(s *backup.Summary, allowsGaps bool) error {
	if v.Full == nil {
		v.Full = s
	} else {
		v.logBytes += s.Bytes
		v.logDataBytes += s.DataBytes()
	}
	if err := v.history.Add(&s.Header); err != nil {
		return err
	}
	for i := range s.Groups {
		g := &s.Groups[i].Group
		if allowsGaps {
			v.Ends.AcceptGap(g)
		}
		if _, err := v.Ends.Add(g); err != nil {
			return err
		}
		if !v.Ends[g.ID].IsLost && !s.Lagging {
			v.taken[g.ID] = s.Taken
		}
	}
	if !s.Lagging || v.checked.IsZero() {
		v.checked = s.Taken
	}
	v.last, v.digests = s, append(v.digests, s.Digest[:]...)
	return nil
}

// CopyGroups copies the states and logs of some groups to another backup.
func (v *Verified) CopyGroups(w *backup.Writer, groups []uint64) error {
	for _, name := range v.files {
		_, err := backup.Read(v.store, name, func(g *backup.Group, r *backup.Reader) error {
			if !slices.Contains(groups, g.ID) {
				return nil
			}
			return w.Copy(*g, r)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// lost returns the sorted IDs of the groups with a gap in their log. Later files contain no data for them.
func (v *Verified) lost() []uint64 {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(v.Ends)), func(group uint64) bool { return !v.Ends[group].IsLost })
}

// lostSince returns the time up to which the backup is complete for a group with a gap.
func (v *Verified) lostSince(group uint64) time.Time {
	return cmp.Or(v.taken[group], v.Full.Taken)
}

// AsOf returns the time up to which the backup contains all writes of all groups.
func (v *Verified) AsOf() time.Time {
	at := cmp.Or(v.gapAt, v.checked)
	for _, group := range v.lost() {
		if since := v.lostSince(group); since.Before(at) {
			at = since
		}
	}
	return at
}

// directoryReport is the --json output for a backup directory.
type directoryReport struct {
	Directory   string           `json:"directory"`
	Intact      bool             `json:"whole"`
	Files       int              `json:"files"`
	Bytes       int64            `json:"bytes"`
	Last        time.Time        `json:"last"`  // when the last file was started
	AsOf        time.Time        `json:"as_of"` // see Verified.AsOf
	Groups      []groupEnd       `json:"groups"`
	Ranges      []timeline.Range `json:"ranges"` // valid times for restore --until
	Incomplete  bool             `json:"incomplete,omitempty"`
	MayLackLogs bool             `json:"may_lack_logs,omitempty"`
	Archived    bool             `json:"archived,omitempty"`
	backup.Header
}

type groupEnd struct {
	Group uint64 `json:"group"`
	backup.Position
	Lost bool `json:"lost,omitempty"` // the entries after Position were lost
}

// print prints the position up to which each group can be restored.
func (v *Verified) print(w io.Writer, asJSON bool, dir string, now time.Time) error {
	report := directoryReport{Directory: dir, Intact: true, Files: len(v.files), Bytes: v.Full.Bytes + v.logBytes,
		Last: v.last.Taken, AsOf: v.AsOf(), Ranges: v.ranges, Incomplete: v.isIncomplete, MayLackLogs: v.mayLackLogs,
		Archived: v.hasArchived, Header: v.Full.Header}
	for _, id := range slices.Sorted(maps.Keys(v.Ends)) {
		report.Groups = append(report.Groups, groupEnd{id, v.Ends[id].Position, v.Ends[id].IsLost})
	}
	if asJSON {
		return writeJSON(w, report)
	}
	t := cli.NewTable(w)
	t.Line("GROUP", "INDEX", "TERM", "")
	for _, g := range report.Groups {
		note := ""
		if g.Lost {
			note = "later log entries were lost before the next full backup"
		}
		t.Line(g.Group, g.Index, g.Term, note)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	_, err := fmt.Fprintf(w, "%s is intact: cluster %q as of %s, in a full backup of %s and %d log files totaling %s\n%s%s",
		dir, v.Full.Cluster, report.AsOf.Format(time.RFC3339), overview.Bytes(v.Full.Bytes), len(v.files)-1,
		overview.Bytes(v.logBytes), rangesText(v.ranges, time.UTC), v.ageText(dir, now))
	return err
}

func writeJSON(w io.Writer, v any) error { return json.NewEncoder(w).Encode(v) }
