// Package boot retries startup steps whose resources may not be available while the host boots: ports, addresses, DNS names,
// certificates and mounted disks. See docs/deploy.md.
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
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/security/certs"
	"github.com/connectraft/connect/internal/system/async"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/server/internal/request/auth"
	"github.com/connectraft/connect/wal"
)

const (
	retryInterval = 250 * time.Millisecond
	logInterval   = 15 * time.Second
)

// ErrStopped is returned by [Waiter.Do] if its context is canceled during the wait.
var ErrStopped = errors.New("server: stopped while waiting to start")

// Waiter retries startup steps, one at a time. A nil Waiter tries each step once.
//
// The wait is bounded because some fixes take effect only when the supervisor restarts the process, such as a changed environment
// or a volume mounted outside the container.
type Waiter struct {
	Limit  time.Duration // the timeout for each step
	Logger *slog.Logger

	reason atomic.Pointer[error]
}

// Do retries step while it fails with a temporary error, and returns its last error. A failed step must release its resources.
func (w *Waiter) Do(ctx context.Context, step func() error) error {
	if w == nil {
		return step()
	}
	defer w.reason.Store(nil)
	var start, lastLog time.Time // monotonic, so clock changes do not affect the timeout
	for {
		err := step()
		if err == nil || !isTemporary(err) {
			return err
		}
		if ctx.Err() != nil {
			return ErrStopped
		}
		if start.IsZero() {
			start = time.Now()
		}
		remaining := w.Limit - time.Since(start)
		if remaining <= 0 {
			return err
		}
		w.reason.Store(&err)
		if time.Since(lastLog) >= logInterval {
			// Log at error level, so that the reason for the delay is never filtered out.
			w.Logger.Error("cannot start yet, trying again", "error", err, "gives_up_in", remaining.Round(time.Second).String())
			lastLog = time.Now()
		}
		if !async.Sleep(ctx, min(remaining, retryInterval)) {
			return ErrStopped
		}
	}
}

// Reason returns the error of the step that is being retried, or nil. It is safe for concurrent use.
func (w *Waiter) Reason() error {
	if w == nil {
		return nil
	}
	if err := w.reason.Load(); err != nil {
		return *err
	}
	return nil
}

// Windows uses different error numbers for sockets.
const (
	wsaAddressInUse        = syscall.Errno(10048)
	wsaAddressNotAvailable = syscall.Errno(10049)
)

// isTemporary reports whether a startup error may resolve itself while the host boots. Unknown errors are treated as permanent.
func isTemporary(err error) bool {
	if e, ok := errors.AsType[*config.Error](err); ok {
		return !slices.ContainsFunc(e.Problems, func(p config.Problem) bool { return !isTemporary(p.Err) && !isEmpty(p.File) })
	}
	if p, ok := errors.AsType[*certs.Problem](err); ok {
		// The files may be in the middle of a rotation or renewal, or the clock may not be set yet.
		return !p.WrongName
	}
	if _, ok := errors.AsType[*net.DNSError](err); ok {
		return true
	}
	if _, ok := errors.AsType[*net.OpError](err); ok { // fs.ErrPermission is permanent here: it indicates a privileged port
		return drive.IsAny(err, syscall.EADDRINUSE, syscall.EADDRNOTAVAIL, wsaAddressInUse, wsaAddressNotAvailable,
			syscall.ENODEV) // the interface of a link-local address does not exist yet
	}
	return vfs.IsNoSpace(err) || drive.IsAny(err, fs.ErrNotExist, fs.ErrPermission, syscall.EROFS, errNotMounted, wal.ErrLocked,
		wal.ErrDiskFull, auth.ErrOwnToken)
}

// isEmpty reports whether a file has been created and not yet written.
func isEmpty(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular() && info.Size() == 0
}
