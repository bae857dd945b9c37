package main

import (
	"errors"
	"os"
	"os/exec"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/cmd/connect/internal/dev"
	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/internal/system/escape"
)

func newReplay() *cobra.Command {
	var to, group uint64
	command := &cobra.Command{Use: "replay [flags] PROGRAM DIR [READ...]", Short: "Show a program's state as the log of a node has it",
		Args: cobra.MinimumNArgs(2),
		Long: `Apply the log in the data directory of a node to the state of a program, up to an index, and print what the state is
then: its size and its hash, which are the same on all members, or the answer to a read, such as "holder 1A". The node must not
be running; nothing in the directory changes. PROGRAM is a directory with a Go program, or an executable, that calls server.Main.

Exit codes: 0 done; 1 the log cannot be replayed so far; 2 wrong command line.`}
	command.Flags().Uint64Var(&to, "to", 0, "the last `index` to apply (default all that the log knows to be committed)")
	command.Flags().Uint64Var(&group, "group", remote.FirstGroup, "the `id` of the group")
	command.Flags().SetInterspersed(false)
	command.RunE = func(c *cobra.Command, args []string) error {
		binary, err := dev.BuildProgram(c.Context(), args[0])
		if err != nil {
			return err
		}
		given := []string{"-data", args[1], "-replay", strconv.FormatUint(to, 10), "-group", strconv.FormatUint(group, 10), "--"}
		run := exec.CommandContext(c.Context(), binary, append(given, args[2:]...)...)
		run.Stdout, run.Stderr = c.OutOrStdout(), c.ErrOrStderr()
		if len(args) > 2 && !cli.IsTerminal(os.Stdout) {
			run.Stdout = escape.Raw(run.Stdout) // the response to a read may be in RESP, which has no escapes
		}
		err = run.Run()
		if err != nil && c.Context().Err() != nil {
			return cli.Failf("interrupted")
		}
		if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == cli.ExitFailed {
			return cli.ErrFailed // the program has said why
		}
		return err
	}
	return command
}
