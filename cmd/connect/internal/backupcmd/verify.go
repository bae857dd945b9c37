package backupcmd

import (
	"cmp"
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
	var asJSON bool
	var maxAge string
	command := &cobra.Command{Use: "verify FILE|DIR", Short: "Verify a backup and summarize its contents",
		Args: cobra.ExactArgs(1),
		Long: `Read a backup and verify all checksums. No running cluster is required. For a directory created with
--follow, verify all files and list the time ranges that connect restore --until can restore.

Exit codes: 0 the backup is intact; 1 it is corrupted or too old; 2 the input is unreadable or not a backup.`}
	command.Flags().BoolVar(&asJSON, "json", false, "print the result as one JSON object")
	command.Flags().StringVar(&maxAge, "max-age", "0s", "fail if the latest state is older than this `duration`, "+
		"such as 5m or 2d; 0s = no limit")
	command.RunE = func(c *cobra.Command, args []string) error {
		limit, err := parsePeriod(maxAge)
		if err != nil {
			return fmt.Errorf("--max-age %q: %w", maxAge, err)
		}
		started := time.Now() // a continuous backup may add files during the verification
		info, err := os.Stat(args[0])
		if err != nil {
			return err
		}
		if err := cli.ResetSignals(c.Context()); err != nil {
			return err
		}
		if !info.IsDir() {
			s, err := verifyFile(args[0])
			if err != nil {
				return err
			}
			if err = printBackup(c.OutOrStdout(), s, asJSON, args[0]); err == nil && !asJSON {
				_, err = io.WriteString(c.OutOrStdout(), fileAgeText(args[0], s))
			}
			return cmp.Or(err, checkAge(args[0], started, s.Taken, limit))
		}
		v, err := verifyDirectory(args[0])
		if err != nil {
			return err
		}
		return cmp.Or(v.print(c.OutOrStdout(), asJSON, args[0], started), checkAge(args[0], started, v.AsOf(), limit))
	}
	return command
}

// verifyDirectory reads the files of the newest state, and the history before them.
func verifyDirectory(dir string) (*Verified, error) {
	v, err := Verify(dir)
	kept, unread := timeline.Survey(dir)
	switch {
	case unread != nil:
		return nil, cmp.Or(err, unread)
	case err != nil:
		return nil, fmt.Errorf("%w\n%s", err, strings.TrimSpace(rangesText(kept.Ranges, time.UTC)))
	}
	// connect backup --follow may have removed expired files meanwhile.
	if damage := slices.DeleteFunc(kept.Damage, func(err error) bool { return errors.Is(err, os.ErrNotExist) }); len(damage) > 0 {
		return nil, cli.Failf("the history in %s is CORRUPTED, but the latest state is intact: %w\n%s", dir, errors.Join(damage...),
			strings.TrimSpace(rangesText(kept.Ranges, time.UTC)))
	}
	v.ranges = kept.Ranges
	return v, nil
}

func verifyFile(name string) (*backup.Summary, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	return verifyStream(name, f)
}

// verifyStream reads a backup to its end. name is for errors.
func verifyStream(name string, r io.Reader) (*backup.Summary, error) {
	s, err := backup.Verify(r, nil)
	if damage, ok := errors.AsType[*backup.DamageError](err); ok {
		return nil, cli.Failf("%s is CORRUPTED: %w", name, damage)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return s, nil
}

// Verified is a whole backup, and the parts of the log that follow it in a directory.
type Verified struct {
	files       []string
	Full, last  *backup.Summary
	history     backup.History
	logBytes    int64
	Ends        backup.Ends
	taken       map[uint64]time.Time // by group: when the last file was started that leads to its end
	digests     []byte               // of all files
	isDirectory bool
	checked     time.Time        // when a member that did not lag has last said that there is nothing more
	ranges      []timeline.Range // only from verifyDirectory
}

// Verify reads the files that have the newest state.
func Verify(path string) (*Verified, error) {
	v, err := verifyChain(path)
	if errors.Is(err, os.ErrNotExist) { // connect backup --follow may have replaced the files with a new whole backup
		return verifyChain(path)
	}
	return v, err
}

// verifyChain makes one attempt for Verify.
func verifyChain(path string) (*Verified, error) {
	checked := backup.ReadChecked(path)
	files, err := backup.Chain(path)
	if err != nil {
		return nil, err
	}
	v := &Verified{files: files, Ends: make(backup.Ends), taken: make(map[uint64]time.Time)}
	for i, name := range files {
		s, err := verifyFile(name)
		if err == nil {
			if wrong := v.add(s); wrong != nil {
				err = cli.Failf("%s: %w", name, wrong)
			}
		}
		if err != nil && i > 0 {
			return nil, fmt.Errorf("%w\nthe earlier files are intact and cover writes up to %s: to use them, copy the directory, "+
				"omitting this file and all higher-numbered files", err, v.AsOf().Format(time.RFC3339))
		}
		if err != nil {
			return nil, err
		}
	}
	if v.isDirectory = files[0] != path; v.isDirectory {
		last, _, _ := backup.ParseFileName(filepath.Base(files[len(files)-1]))
		if checked.Confirms(last, &v.history) && checked.Taken.After(v.checked) {
			v.checked = checked.Taken
		}
	}
	return v, nil
}

func (v *Verified) add(s *backup.Summary) error {
	if v.Full == nil {
		v.Full = s
	} else {
		v.logBytes += s.Bytes
	}
	if err := v.history.Add(&s.Header); err != nil {
		return err
	}
	for i := range s.Groups {
		g := &s.Groups[i].Group
		if _, err := v.Ends.Add(g); err != nil {
			return err
		}
		if !v.Ends[g.ID].IsLost && !s.Lags {
			v.taken[g.ID] = s.Taken
		}
	}
	if !s.Lags || v.checked.IsZero() {
		v.checked = s.Taken
	}
	v.last, v.digests = s, append(v.digests, s.Digest[:]...)
	return nil
}

// CopyGroups copies the states and logs of some groups to another backup.
func (v *Verified) CopyGroups(w *backup.Writer, groups []uint64) error {
	for _, name := range v.files {
		_, err := backup.ReadFile(name, func(g *backup.Group, r *backup.Reader) error {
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

// lost returns the groups whose log was lost, in order. The files after that have nothing of them.
func (v *Verified) lost() []uint64 {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(v.Ends)), func(group uint64) bool { return !v.Ends[group].IsLost })
}

// lostSince returns the time up to which the files have all writes of a group whose log was lost.
func (v *Verified) lostSince(group uint64) time.Time {
	return cmp.Or(v.taken[group], v.Full.Taken)
}

// AsOf returns the time up to which the files have all writes of all groups.
func (v *Verified) AsOf() time.Time {
	at := v.checked
	for _, group := range v.lost() {
		if since := v.lostSince(group); since.Before(at) {
			at = since
		}
	}
	return at
}

// followedShown is what --json prints of a directory.
type followedShown struct {
	Directory string           `json:"directory"`
	Whole     bool             `json:"whole"`
	Files     int              `json:"files"`
	Bytes     int64            `json:"bytes"`
	Last      time.Time        `json:"last"`  // when the last file was started
	AsOf      time.Time        `json:"as_of"` // up to when no group lacks a write
	Groups    []endOf          `json:"groups"`
	Ranges    []timeline.Range `json:"ranges"` // of the moments for restore --until
	backup.Header
}

type endOf struct {
	Group uint64 `json:"group"`
	backup.Position
	Lost bool `json:"lost,omitempty"` // what came after it
}

// print says up to which point a directory restores each group.
func (v *Verified) print(w io.Writer, asJSON bool, dir string, now time.Time) error {
	shown := followedShown{Directory: dir, Whole: true, Files: len(v.files), Bytes: v.Full.Bytes + v.logBytes,
		Last: v.last.Taken, AsOf: v.AsOf(), Ranges: v.ranges, Header: v.Full.Header}
	for _, id := range slices.Sorted(maps.Keys(v.Ends)) {
		shown.Groups = append(shown.Groups, endOf{id, v.Ends[id].Position, v.Ends[id].IsLost})
	}
	if asJSON {
		return writeJSON(w, shown)
	}
	t := cli.NewTable(w)
	t.Line("GROUP", "INDEX", "TERM", "")
	for _, g := range shown.Groups {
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
		dir, v.Full.Cluster, shown.AsOf.Format(time.RFC3339), overview.Bytes(v.Full.Bytes), len(v.files)-1,
		overview.Bytes(v.logBytes), rangesText(v.ranges, time.UTC), v.ageText(dir, now))
	return err
}

// writeJSON writes a value in one line.
func writeJSON(w io.Writer, v any) error { return json.NewEncoder(w).Encode(v) }
