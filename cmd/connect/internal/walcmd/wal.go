// Package walcmd implements connect wal dump, verify and stat, which only read the log.
package walcmd

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/system/datadir"
	"github.com/connectraft/connect/internal/system/escape"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/wal"
)

// NewCommand returns connect wal.
func NewCommand() *cobra.Command {
	c := cli.Family("wal", "Inspect the write-ahead log of a node")
	c.Long = c.Short + `.

DIR is a node's data directory or its wal subdirectory. The node may be running: files are opened
read-only, no lock is taken, and nothing is created or modified.`
	c.AddCommand(newDump(), newVerify(), newStat())
	return c
}

// inspection is one call of a wal command.
type inspection struct {
	*cobra.Command
	json bool
	dir  string
	took time.Duration
}

// newInspect makes a wal command; do is run with the directory of the log.
func newInspect(use, short, long string, do func(*inspection) error) *cobra.Command {
	n := &inspection{}
	n.Command = &cobra.Command{Use: use + " DIR", Short: short, Args: cobra.ExactArgs(1),
		Long: short + ".\n\n" + long + `

DIR is a node's data directory or its wal subdirectory. The node may be running.
Exit codes: 0 the log is intact; 1 it is corrupted; 2 it cannot be read.`,
		RunE: func(_ *cobra.Command, args []string) error {
			var err error
			if n.dir, err = logDir(args[0]); err != nil {
				return err
			}
			if err := cli.ResetSignals(n.Context()); err != nil {
				return err
			}
			return do(n)
		}}
	n.Flags().BoolVar(&n.json, "json", false, "print JSON")
	return n.Command
}

// logDir finds the log in a directory: itself, or wal in it.
func logDir(dir string) (string, error) {
	for _, d := range []string{dir, datadir.WALPath(dir)} {
		entries, err := os.ReadDir(d)
		if d != dir && errors.Is(err, fs.ErrNotExist) {
			break
		}
		if err != nil {
			return "", err
		}
		for _, entry := range entries {
			name := entry.Name()
			if !entry.IsDir() && (strings.HasSuffix(name, datadir.Segment) ||
				strings.HasPrefix(name, datadir.Superblock)) {
				return d, nil
			}
		}
	}
	return "", fmt.Errorf("no write-ahead log found in %s", dir)
}

// read reads the log, prints its report with show, and fails if the log is corrupted. The report has
// member IDs where the log has replica IDs.
func (n *inspection) read(visit func(*wal.Frame) error, show func(*wal.Report) error) error {
	began := time.Now()
	p := newProgress(escape.Raw(n.ErrOrStderr()), began)
	r, err := wal.Inspect(wal.InspectOptions{FS: vfs.OS{}, Dir: n.dir, Visit: visit,
		Progress: p.show})
	p.clear()
	n.took = time.Since(began)
	if err != nil {
		return err
	}

	r.NodeID = replicaid.Member(r.NodeID)
	for i := range r.Groups {
		r.Groups[i].Vote = replicaid.Member(r.Groups[i].Vote)
	}
	if err := show(r); err != nil || r.Intact() {
		return err
	}
	return cli.ErrFailed
}

// printJSON writes a value in one line.
func (n *inspection) printJSON(v any) error {
	return json.NewEncoder(n.OutOrStdout()).Encode(v)
}

// printf writes to stdout. A write error is reported when the buffer is flushed.
func (n *inspection) printf(format string, args ...any) {
	_, _ = fmt.Fprintf(n.OutOrStdout(), format, args...)
}

// printDamage writes a line for everything that is wrong.
func printDamage(w io.Writer, r *wal.Report) {
	for _, d := range r.Damage {
		_, _ = fmt.Fprintf(w, "CORRUPTION: %s\n", strings.TrimPrefix(strings.TrimPrefix(d.Error(), "wal: corruption in "), "wal: corruption: "))
	}
	for _, b := range r.BadPlaces {
		if slices.ContainsFunc(r.Damage, func(d *wal.CorruptionError) bool { return d.File == b.File && d.Offset == b.Offset }) {
			continue // printed above
		}
		_, _ = fmt.Fprintf(w, "invalid region: %s at offset %d: %s: expected %s, found %s\n", b.File,
			b.Offset, consequence(b), b.Expected, b.Found)
	}
	if t := r.Torn; t != nil {
		_, _ = fmt.Fprintf(w, "torn tail: %s at offset %d: an incomplete, unacknowledged write, or stale data in a reused file\n", t.File, t.Offset)
	}
}

func consequence(b wal.CorruptRegion) string {
	what := "frames"
	if b.Group != 0 {
		what = fmt.Sprintf("a frame of group %d", b.Group)
	}
	if b.LastIndex != 0 {
		what += fmt.Sprintf(" with entries %d to %d", b.FirstIndex, b.LastIndex)
	}
	if b.Harmless {
		return what + " (no data lost)"
	}
	return what
}
