package backupcmd

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/internal/operate/restore"
	"github.com/connectraft/connect/internal/system/vfs"
)

// NewEmpty returns the empty command.
func NewEmpty() *cobra.Command {
	command := &cobra.Command{Use: "empty DIR", Short: "Move the data of a stopped node aside",
		Args: cobra.ExactArgs(1),
		Long: `Move the contents of a data directory into a new directory, by default DIR.old-DATE-NUMBER, and print its path.
Nothing is deleted. DIR and its subdirectory wal stay in place, so both can be mount points or links. Files on
another volume are copied, which needs space at the destination. In a container, it must be on a volume.

The command fails while the node runs. If it is interrupted, repeat it, and keep all directories that it has created.

Exit codes: 0 success; 1 failure; 2 usage error.`}
	to := command.Flags().String("to", "", "new `directory` for the old data")

	command.RunE = func(c *cobra.Command, args []string) error {
		dir := args[0]
		lock, err := lockTarget(dir)
		if err != nil {
			return err
		}
		defer func() { _ = lock.Close() }()
		defer cli.KeepOwner(c.ErrOrStderr(), dir)

		if err := moveAside(c.OutOrStdout(), dir, *to); err != nil {
			return err
		}
		if err := restore.Finish(dir); err != nil {
			return cli.Failf("%w", err)
		}
		_, err = fmt.Fprintf(c.OutOrStdout(), "%s is empty\n", dir)
		return err
	}
	return command
}

// lockTarget keeps other runs of connect restore and connect empty out of a directory.
func lockTarget(dir string) (io.Closer, error) {
	lock, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if errors.Is(vfs.TryLock(lock), vfs.ErrLocked) {
		_ = lock.Close() // it was only read
		return nil, cli.Failf("nothing was written: another connect restore is writing %s: %w", dir, vfs.ErrLocked)
	}
	return lock, nil
}

// moveAside calls restore.MoveAside, and prints where the old data is, even after a failure.
func moveAside(out io.Writer, dir, to string) error {
	old, err := restore.MoveAside(dir, to)
	if old != "" {
		_, _ = fmt.Fprintf(out, "the old data of %s is in %s\n", dir, old) // main reports a failed write
	}
	if err != nil {
		return cli.Failf("%w", err)
	}
	return nil
}
