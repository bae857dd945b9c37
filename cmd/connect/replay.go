package main

import (
	"errors"
	"os"
	"os/exec"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/cmd/connect/internal/dev"
	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/internal/system/escape"
)

func newReplay() *cobra.Command {
	var to, group uint64
	var user string
	command := &cobra.Command{Use: "replay [flags] PROGRAM DIR [READ...]", Short: "Replay a node's log offline and inspect the resulting state",
		Args: cobra.MinimumNArgs(2),
		Long: `Replay the log in a node's data directory through PROGRAM's state machine, up to an index. Print the size and hash of the
resulting state, or the result of the read command READ, such as "holder 1A". The node must be stopped; the directory is not
modified. PROGRAM is a directory with a Go program, or an executable, that calls server.Main.

After a crash, the log may not record whether its last entries were committed. They are applied, with a warning.
Compacted indexes are unavailable, and a corrupt log requires --to. Maps on disk need space for a copy in $TMPDIR.
So do those of a restored directory that no node has opened, unless you set CONNECT_STATE_STORAGE=memory.

The hash covers a snapshot, so equal states can have different hashes if your own Snapshot method varies, as gob does for maps.

Exit codes: 0 success; 1 the log cannot be replayed up to the index; 2 usage error.`}
	command.Flags().Uint64Var(&to, "to", 0, "last `index` to apply (default the end of the log)")
	command.Flags().Uint64Var(&group, "group", remote.FirstGroup, "the `id` of the group")
	command.Flags().StringVar(&user, "user", "", "run READ as the user with this `name`")
	command.Flags().SetInterspersed(false)
	command.RunE = func(c *cobra.Command, args []string) error {
		binary, err := dev.BuildBinary(c.Context(), args[0])
		if err != nil {
			return err
		}
		flags := []string{"-data", args[1], "-replay", strconv.FormatUint(to, 10),
			"-group", strconv.FormatUint(group, 10), "-replay-user", user}
		run := exec.CommandContext(c.Context(), binary, slices.Concat(flags, []string{"--"}, args[2:])...)
		run.Stdout, run.Stderr = c.OutOrStdout(), c.ErrOrStderr()
		if len(args) > 2 && !cli.IsTerminal(os.Stdout) {
			run.Stdout = escape.Raw(run.Stdout) // the response to a read may be in RESP, which has no escapes
		}
		err = run.Run()
		if err != nil && c.Context().Err() != nil {
			return cli.Failf("interrupted")
		}
		if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == cli.ExitFailed {
			return cli.ErrFailed // the child process has printed the error
		}
		return err
	}
	return command
}
