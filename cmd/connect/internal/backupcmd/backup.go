// Package backupcmd implements connect backup, its subcommands, and connect restore.
package backupcmd

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/vfs"
)

// NewBackup returns connect backup with its subcommands.
func NewBackup() *cobra.Command {
	var output, rate, dir, keep string
	var every time.Duration
	command := &cobra.Command{Use: "backup", Short: "Take a backup of a running cluster, or look at one",
		Args: cobra.NoArgs,
		Long: `Take a backup of all groups, while the cluster goes on, and write it to a file or to standard output.
It has everything that was acknowledged before. It comes from the member that leads the fewest
groups. The file gets its name when all of it is written and checked.

With --follow it goes on: every second what was written since is added to a directory, and now and then
the whole state again. A restore from the directory then lacks the last seconds at most. With --keep
the directory also has every moment of that period, for connect restore --until.

Exit codes: 0 the backup is whole, 1 there is none, 2 wrong command line.`}
	command.Flags().StringVarP(&output, "output", "o", "-", "the `file` to write, - for standard output")
	command.Flags().StringVar(&rate, "rate", "64MiB", "take at most so many `bytes` a second; 0B = no limit")
	command.Flags().StringVar(&dir, "follow", "", "keep a `directory` up to date with the cluster, until interrupted")
	command.Flags().DurationVar(&every, "whole", time.Hour, "with --follow: how often to take a whole backup again")
	command.Flags().StringVar(&keep, "keep", "", "with --follow: for how `long` every moment can be restored, such as 36h or 7d "+
		"(default as the last time, or only since the last whole backup)")
	command.MarkFlagsMutuallyExclusive("output", "follow")
	remote.NewCommand(command, 0, func(ctx context.Context, c *remote.Cluster, _ []string) error {
		bytes, err := config.ParseSize(rate)
		if err != nil {
			return fmt.Errorf("--rate %w", err)
		}
		if every <= 0 {
			return fmt.Errorf("--whole %v: want a time longer than 0s, such as 1h", every)
		}
		var kept *time.Duration
		if command.Flags().Changed("keep") {
			period, err := parsePeriod(keep)
			if err != nil {
				return fmt.Errorf("--keep %q: %w", keep, err)
			}
			if dir == "" {
				return errors.New("--keep needs --follow DIR")
			}
			kept = &period
		}
		ctx, stop := withCleanExit(ctx)
		defer stop()
		t := &backupClient{Cluster: c, rate: bytes}
		if dir != "" {
			return follow(ctx, t, dir, every, kept)
		}
		if isStdout(output) {
			return untilInterrupted(ctx, func() error { return t.toOutput(ctx) })
		}
		return t.toFile(ctx, output)
	})
	command.AddCommand(newBackupVerify(), newBackupLog())
	return command
}

// isStdout reports whether a value of --output means standard output: "-", or a name such as /dev/stdout.
func isStdout(path string) bool {
	named, namedErr := os.Stat(path)
	out, outErr := os.Stdout.Stat()
	isSame := namedErr == nil && outErr == nil && os.SameFile(named, out)
	return path == "-" || isSame
}

// toOutput writes a backup to stdout, and its summary to stderr. It bypasses the command's buffer, so that it reports a
// write error instead of the summary.
func (t *backupClient) toOutput(ctx context.Context) error {
	if cli.IsTerminal(os.Stdout) {
		return errors.New("the backup would go to the terminal: name a file with --output FILE")
	}
	begun := false
	s, err := t.take(ctx, &admin.Backup{}, func() (io.Writer, error) {
		if begun {
			return nil, errors.New("standard output has a part of a backup already, which nothing reads as a whole one")
		}
		begun = true
		return os.Stdout, nil
	})
	if err != nil {
		return err
	}
	return printBackup(t.ErrOrStderr(), s, t.JSON, "standard output")
}

// toFile writes a backup to a temporary file beside path, and renames it when it is complete.
func (t *backupClient) toFile(ctx context.Context, path string) error {
	if err := checkReplaces(path); err != nil {
		return cli.Failf("%w", err)
	}
	target, err := filepath.EvalSymlinks(path)
	if err != nil { // there is nothing yet
		target = path
	}
	removeAbandoned(filepath.Dir(target))
	t.accepts = func(h *backup.Header) error { return checkAnew(target, h) }
	s, err := t.save(ctx, &admin.Backup{}, target)
	if err != nil {
		return err
	}
	return printBackup(t.OutOrStdout(), s, t.JSON, path)
}

// checkReplaces refuses to overwrite a file that is not a backup.
func checkReplaces(path string) error {
	info, err := os.Stat(path) // opening a pipe would block
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return fmt.Errorf("%s exists and is no file: it stays as it is; without --output the backup goes to standard output", path)
	case info.Size() == 0:
		return nil
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	if _, err = backup.NewReader(f); errors.Is(err, backup.ErrForeign) {
		return fmt.Errorf("%s exists and is no backup: it stays as it is", path)
	}
	return nil
}

// checkAnew refuses to overwrite a backup with one of the same cluster after that has lost everything and begun anew:
// the old file may be all that is left. A backup of another cluster, or of a restored one, may overwrite it.
func checkAnew(path string, h *backup.Header) error {
	before, err := backup.ReadHeader(path)
	if err != nil {
		return nil // there is none, or it is damaged
	}
	var history backup.History
	if err := errors.Join(history.Add(before), history.Add(h)); errors.Is(err, backup.ErrBegunAnew) {
		return cli.Failf("%s stays as it is, because it may be all that is left: since it was taken %w; name another file for the "+
			"new cluster, or restore this one", path, err)
	}
	return nil
}

// save takes a backup and makes it durable under its name, unless there is no group in it.
func (t *backupClient) save(ctx context.Context, wanted *admin.Backup, path string) (*backup.Summary, error) {
	f, err := createTemp(path)
	if err != nil {
		return nil, cli.Failf("%w", err)
	}
	s, err := t.take(ctx, wanted, func() (io.Writer, error) {
		_, err := f.Seek(0, io.SeekStart)
		return f, errors.Join(err, f.Truncate(0))
	})
	if err == nil && t.accepts != nil {
		err = t.accepts(&s.Header)
	}
	if err == nil && len(s.Groups) > 0 {
		err = publish(f, path, s)
	}
	if err != nil || len(s.Groups) == 0 {
		removeTemp(f)
	}
	return s, err
}

// publish verifies a file by reading it back, and gives it its final name.
func publish(f *os.File, path string, s *backup.Summary) error {
	err := f.Sync()
	if err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	var written *backup.Summary
	if err == nil {
		written, err = backup.Verify(f, nil)
	}
	if err == nil && written.Digest != s.Digest {
		err = errors.New("another backup was written to the same file")
	}
	if err == nil {
		err = releaseTemp(f, func(name string) error { return vfs.OS{}.Rename(name, path) })
	}
	if err == nil {
		err = vfs.OS{}.SyncName(path)
	}
	if err != nil {
		return cli.Failf("%s: %w", path, err)
	}
	return nil
}

// backupShown is what --json prints of a backup.
type backupShown struct {
	File   string    `json:"file"`
	Whole  bool      `json:"whole"`
	Damage string    `json:"damage,omitempty"`
	Bytes  int64     `json:"bytes"`
	SHA256 string    `json:"sha256,omitempty"`
	Groups []content `json:"groups"`
	backup.Header
}

type content struct {
	backup.Group
	Bytes int64 `json:"bytes"`
}

func show(s *backup.Summary, path string) backupShown {
	shown := backupShown{File: path, Whole: true, Bytes: s.Bytes, SHA256: hex.EncodeToString(s.Digest[:]),
		Header: s.Header, Groups: []content{}}
	for _, g := range s.Groups {
		shown.Groups = append(shown.Groups, content(g))
	}
	slices.SortStableFunc(shown.Groups, func(a, b content) int { return cmp.Compare(a.ID, b.ID) })
	return shown
}

// printBackup prints the summary of a whole backup.
func printBackup(w io.Writer, s *backup.Summary, json bool, path string) error {
	shown := show(s, path)
	if json {
		return writeJSON(w, shown)
	}
	t := cli.NewTable(w)
	t.Line("GROUP", "INDEX", "TERM", "SIZE", "")
	for _, g := range shown.Groups {
		what := "state"
		if g.IsLost() {
			what = "nothing: its log was lost"
		} else if g.IsLog() {
			what = fmt.Sprintf("log after %d", g.After.Index)
		}
		t.Line(g.ID, g.Index, g.Term, overview.Bytes(g.Bytes), what)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	if len(shown.Groups) > 1 {
		_, _ = fmt.Fprintln(w, "each group is as it was at its index; the groups are not of one moment")
	}
	_, err := fmt.Fprintf(w, "%s is a whole backup of %s: cluster %q, from member %d, begun %s\n", path,
		overview.Bytes(s.Bytes), s.Cluster, s.Member, s.Taken.Format(time.RFC3339))
	return err
}
