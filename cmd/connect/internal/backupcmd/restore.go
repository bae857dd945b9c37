package backupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/operate/restore"
	"github.com/connectraft/connect/internal/raft/generation"
	"github.com/connectraft/connect/internal/vfs"
)

// NewRestore returns connect restore.
func NewRestore() *cobra.Command {
	var file, id, data, after, until string
	var attempt uint
	command := &cobra.Command{Use: "restore FILE|DIR", Short: "Begin a new cluster with the state in a backup",
		Args: cobra.ExactArgs(1),
		Long: `Write the data directories with which the members of a new cluster begin, from a backup or from a
directory that was written with --follow. Do it once for each member that the cluster file has without
join, with the same backup and the same file: with --id on the machine of each member, or without it for
all of them, each in a directory of its own under --data. Then start the nodes as usual. A directory that
has something in it stays as it is. So does the backup.

With --until the state is that of just before a moment: it has every write that was acknowledged before,
and none that was sent later. Give every member the same time. connect backup log lists the writes with
their times, and connect backup verify the moments that a directory has.

Exit codes: 0 written; 1 not written, the backup is damaged, or it lacks the moment; 2 wrong command line, or no backup.`}
	f := command.Flags()
	f.StringVar(&file, "config", "", "the `file` of the new cluster (default $CONNECT_CONFIG or cluster.toml)")
	f.StringVar(&id, "id", "",
		"the `id` of the member to write (default all members, each in its own directory under --data)")
	f.StringVar(&data, "data", "", "the data `directory` (default $CONNECT_NODE_DATA or that of the cluster file)")
	f.UintVar(&attempt, "attempt", 1,
		"a `number` that is new when the same backup is restored again: the members of the attempts before are refused")
	f.StringVar(&after, "after", "",
		"the `generation` of a cluster that was recovered or restored after the backup, as connect status shows it: its members are refused")
	f.StringVar(&until, "until", "",
		"restore the state of just before this `time`, such as 2026-12-22T14:03:00+01:00 (default the newest state)")
	command.RunE = func(c *cobra.Command, args []string) error {
		ctx, stop := withCleanExit(c.Context())
		defer stop()
		moment, err := momentFlag(c, "until", until)
		if err != nil {
			return err
		}
		members, err := RestoreTargets(cmp.Or(file, os.Getenv("CONNECT_CONFIG"), "cluster.toml"), id, data)
		if err != nil {
			return err
		}
		earlier, err := generation.Parse(after)
		if err != nil {
			return fmt.Errorf("--after %q: %w", after, err)
		}
		isWriting := false
		for _, m := range members { // a supervisor may start the nodes while a large backup is read
			free := restore.Reserve(m.Dir)
			defer func() {
				if !isWriting && ctx.Err() == nil {
					free()
				}
			}()
			lock, err := os.Open(m.Dir)
			if err != nil {
				continue // restore.Write reports why
			}
			defer func() { _ = lock.Close() }()
			if errors.Is(vfs.TryLock(lock), vfs.ErrLocked) {
				return cli.Failf("nothing was written: another connect restore is writing %s", m.Dir)
			}
		}
		path := args[0]
		if isPipe(path) && moment.IsZero() {
			spooled, err := spool(ctx, path)
			if err != nil {
				return explainInterrupt(ctx, err)
			}
			defer removeTemp(spooled)
			path = spooled.Name()
		}
		var source *restoreSource
		err = untilInterrupted(ctx, func() (err error) {
			source, err = sourceOf(path, moment)
			return err
		})
		if err != nil {
			return explainInterrupt(ctx, err)
		}
		// Only members of the same generation accept each other. So it must be the same on every machine, and differ for
		// another attempt, another backup or another moment.
		content := fmt.Appendf(nil, "attempt %d of %s with %v: %x", attempt, members[0].Cluster, members[0].Voters,
			source.identity)
		g := generation.Of(max(earlier, generation.ID(source.before)),
			source.at.Add(time.Duration(max(attempt, 1)-1)*time.Second), content)
		for i := range members { // before any of them is written
			m := &members[i]
			m.Generation, m.Cuts = g, source.cuts
			if restore.IsWritten(*m) {
				continue
			}
			if err := restore.CheckEmpty(m.Dir); err != nil {
				return cli.Failf("nothing was written: %w; stop its node and move the directory away, or name another one with --data", err)
			}
		}
		isWriting = true // from now on, repeating the command resumes it
		if err := writeMembers(ctx, c.OutOrStdout(), c.ErrOrStderr(), members, source.files); err != nil {
			return explainInterrupt(ctx, err)
		}
		_, err = fmt.Fprintf(c.OutOrStdout(), "generation %s, which must be the same for all members\n%s"+
			"to replace this cluster later with another moment or backup, add --after %[1]s\n", g, source.report)
		return err
	}
	return command
}

// explainInterrupt replaces the error of a restore that a signal has ended.
func explainInterrupt(ctx context.Context, err error) error {
	if ctx.Err() == nil {
		return err
	}
	return cli.Failf("interrupted: no node starts on an unfinished data directory until you run the same command again")
}

func isPipe(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode()&os.ModeNamedPipe != 0
}

// spool copies a backup from a pipe to a temporary file, because a restore reads it more than once.
func spool(ctx context.Context, pipe string) (*os.File, error) {
	removeAbandoned(os.TempDir())
	f, err := createTemp(filepath.Join(os.TempDir(), "restore"))
	if err != nil {
		return nil, cli.Failf("%w", err)
	}
	err = untilInterrupted(ctx, func() error {
		in, err := os.Open(pipe)
		if err != nil {
			return err
		}
		defer func() { _ = in.Close() }()
		_, err = verifyStream(pipe, io.TeeReader(in, f))
		return err
	})
	if err != nil {
		removeTemp(f)
		return nil, err
	}
	return f, nil
}

// restoreSource is the state that a restore writes.
type restoreSource struct {
	files    []string
	cuts     map[uint64]backup.Cut // nil = everything in the files
	before   string                // the generation of the cluster that it comes from
	at       time.Time             // the time for the new generation
	identity []byte                // tells it from every other state
	report   string                // for people
}

// sourceOf verifies a backup. It returns the state just before a moment, or the newest state if until is zero.
func sourceOf(path string, until time.Time) (*restoreSource, error) {
	if !until.IsZero() {
		return sourceUntil(path, until)
	}
	now := time.Now()
	v, err := Verify(path)
	if err != nil {
		return nil, err
	}
	return &restoreSource{files: v.files, before: v.Full.Generation, at: v.last.Taken, identity: v.digests,
		report: restoredState(v) + v.ageText(path, now)}, nil
}

// restoredState says how old the state in a backup is, and which groups lack more than the others.
func restoredState(v *Verified) string {
	text, lost := fmt.Sprintf("the state is that of %s\n", v.asOf().Format(time.RFC3339)), v.lost()
	for _, group := range lost {
		text += fmt.Sprintf("group %d ends at index %d, as of %s: the log after it was lost before a whole backup had it, so "+
			"later writes are missing\n", group, v.Ends[group].Index, v.lostSince(group).Format(time.RFC3339))
	}
	if len(lost) > 0 && len(lost) < len(v.Ends) {
		text += fmt.Sprintf("the other groups are as of %s\n", v.checked.Format(time.RFC3339))
	}
	return text
}

// writeMembers writes the data directories that an interrupted command has not written already.
func writeMembers(ctx context.Context, out, warnings io.Writer, members []restore.Target, backups []string) error {
	for _, m := range members {
		what := "is ready to start"
		if restore.IsWritten(m) {
			what = "was written before the interruption, and stays as it is"
		} else if err := restore.Write(ctx, m, backups); err != nil {
			return cli.Failf("%w", err)
		}
		cli.KeepOwner(warnings, m.Dir)
		if _, err := fmt.Fprintf(out, "member %d: %s %s\n", m.ID, m.Dir, what); err != nil {
			return err
		}
	}
	for _, m := range members {
		if err := restore.Finish(m.Dir); err != nil {
			return cli.Failf("%w", err)
		}
	}
	return nil
}

// RestoreTargets returns the members that are to be written, and where.
func RestoreTargets(file, id, data string) ([]restore.Target, error) {
	cfg, err := config.Load(file, config.Overrides{ID: id, Data: data, NoNode: id == "", Environ: os.Getenv})
	if err != nil {
		return nil, err
	}
	if cfg.Node.Data == "" {
		return nil, fmt.Errorf("%s names no data directory: do so with --data", file)
	}
	if err := cli.CheckPath("the data directory", cfg.Node.Data); err != nil {
		return nil, err
	}
	var voters []uint64
	for _, m := range cfg.Members {
		if !m.Join {
			voters = append(voters, m.ID)
		}
	}
	var members []restore.Target
	for _, voter := range voters {
		m := restore.Target{Cluster: cfg.Cluster.ID, ID: voter, Voters: voters, Dir: cfg.Node.Data,
			SegmentBytes: cfg.Log.Segment}
		if id == "" {
			m.Dir = filepath.Join(cfg.Node.Data, strconv.FormatUint(voter, 10))
		}
		if id == "" || voter == cfg.Node.ID {
			members = append(members, m)
		}
	}
	if len(members) == 0 {
		return nil, errors.New("a member with join = true gets its data from the others: start it with an empty directory")
	}
	return members, nil
}
