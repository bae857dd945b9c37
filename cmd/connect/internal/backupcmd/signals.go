package backupcmd

import (
	"context"
	"os/signal"
	"syscall"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/cmd/connect/internal/remote"
)

// withCleanExit is for commands that have files to clean up, and so must not be killed by SIGHUP or SIGPIPE. SIGHUP ends the
// returned context, unless nohup has disabled it. A write to a closed pipe returns an error.
func withCleanExit(ctx context.Context) (context.Context, context.CancelFunc) {
	signal.Ignore(syscall.SIGPIPE)
	if signal.Ignored(syscall.SIGHUP) {
		return context.WithCancel(ctx)
	}
	return signal.NotifyContext(ctx, syscall.SIGHUP)
}

// untilInterrupted runs work that may block on a pipe. If ctx ends first, it returns ErrInterrupted and leaves the work
// running, so the command must then exit without reading its results.
func untilInterrupted(ctx context.Context, work func() error) error {
	done := make(chan error, 1)
	go func() { done <- work() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return cli.Failf("%w", remote.ErrInterrupted)
	}
}
