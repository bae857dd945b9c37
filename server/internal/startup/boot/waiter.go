// Package boot lets a starting server wait for what a machine may not have ready yet: a port, an address, a name, a
// certificate, a mounted disk. [Waiter] repeats one step of the start, and temporary.go decides for which errors.
// docs/deploy.md is the manual.
package boot

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/security/certs"
	"github.com/connectraft/connect/server/internal/request/auth"
	"github.com/connectraft/connect/wal"
)

const (
	retryPeriod = 250 * time.Millisecond
	logPeriod   = 15 * time.Second // between two lines about one step
)

// ErrStopped is returned by [Waiter.Do] when its context ends during the wait.
var ErrStopped = errors.New("server: stopped while waiting to start")

// Waiter runs the steps of a start, one at a time. A nil Waiter tries each step once.
//
// The wait is bounded because some things reach only a new process, such as a changed environment or a volume that is
// mounted outside its container. The supervisor starts that process.
type Waiter struct {
	Limit  time.Duration // for each step
	Logger *slog.Logger

	reason atomic.Pointer[error]
}

// Do repeats step while it fails with a temporary error, and returns its last error. A step that fails must leave
// nothing open.
func (w *Waiter) Do(ctx context.Context, step func() error) error {
	if w == nil {
		return step()
	}
	defer w.reason.Store(nil)
	var begun, logged time.Time // monotonic, so setting the clock does not end the wait
	for {
		err := step()
		if err == nil || !isTemporary(err) {
			return err
		}
		if ctx.Err() != nil {
			return ErrStopped
		}
		if begun.IsZero() {
			begun = time.Now()
		}
		left := w.Limit - time.Since(begun)
		if left <= 0 {
			return err
		}
		w.reason.Store(&err)
		if time.Since(logged) >= logPeriod {
			// An error, so that every level of the log shows why the program seems to hang.
			w.Logger.Error("cannot start yet, trying again", "error", err, "gives_up_in", left.Round(time.Second).String())
			logged = time.Now()
		}
		select {
		case <-time.After(min(left, retryPeriod)):
		case <-ctx.Done():
			return ErrStopped
		}
	}
}

// Reason returns the error of the step that is being repeated, or nil. It may be called from any goroutine.
func (w *Waiter) Reason() error {
	if w == nil {
		return nil
	}
	if err := w.reason.Load(); err != nil {
		return *err
	}
	return nil
}

// Windows has its own numbers for the errors of sockets.
const (
	wsaAddressInUse        = syscall.Errno(10048)
	wsaAddressNotAvailable = syscall.Errno(10049)
)

// isTemporary reports whether an error of the start may go away while the machine boots, without a person's help.
// Unknown errors do not.
func isTemporary(err error) bool {
	if e, ok := errors.AsType[*config.Error](err); ok {
		return !slices.ContainsFunc(e.Problems, func(p config.Problem) bool { return !isTemporary(p.Err) && !isEmpty(p.File) })
	}
	if p, ok := errors.AsType[*certs.Problem](err); ok {
		// The files are replaced one by one, an agent renews them, and the clock may not be set yet.
		return !p.WrongName
	}
	if _, ok := errors.AsType[*net.DNSError](err); ok {
		return true
	}
	if _, ok := errors.AsType[*net.OpError](err); ok { // not fs.ErrPermission: a privileged port stays privileged
		return isAny(err, syscall.EADDRINUSE, syscall.EADDRNOTAVAIL, wsaAddressInUse, wsaAddressNotAvailable,
			syscall.ENODEV) // the interface of a link-local address
	}
	return isAny(err, fs.ErrNotExist, fs.ErrPermission, syscall.EROFS, syscall.ENOSPC, errNotMounted, wal.ErrLocked,
		wal.ErrDiskFull, auth.ErrOwnToken)
}

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// isEmpty reports whether a file has been created and not yet written.
func isEmpty(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular() && info.Size() == 0
}
