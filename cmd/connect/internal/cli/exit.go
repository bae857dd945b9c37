// Package cli is how every command deals with its host: exit codes, interrupts, output and local files.
package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// Exit codes of every command.
const (
	ExitOK      = 0 // done; the cluster is healthy; the log is whole
	ExitFailed  = 1 // not done; the cluster is not healthy; the log is damaged
	ExitUsage   = 2 // the command line is wrong, or what it names cannot be read
	ExitUnknown = 3 // it is not known whether, or how far, it was done; or the output is not whole
)

// ErrFailed ends a command with ExitFailed, after the command has printed the reason.
var ErrFailed = errors.New("command failed")

// ExitError ends a command with a code of its own.
type ExitError struct {
	Code int
	Err  error
}

func (e *ExitError) Error() string { return e.Err.Error() }
func (e *ExitError) Unwrap() error { return e.Err }

// Failf returns an error that ends a command with ExitFailed.
func Failf(format string, args ...any) error {
	return &ExitError{Code: ExitFailed, Err: fmt.Errorf(format, args...)}
}

// ResetSignals restores the default handling of signals, so that the first one ends the process. Call it before work that ignores
// the context and is safe to kill.
func ResetSignals(ctx context.Context) error {
	signal.Reset(os.Interrupt, syscall.SIGTERM)
	if ctx.Err() != nil {
		return Failf("interrupted")
	}
	return nil
}

// Sleep reports whether it slept to the end.
func Sleep(ctx context.Context, pause time.Duration) bool {
	timer := time.NewTimer(pause)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}
