package boot

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/security/certs"
	_ "github.com/connectraft/connect/internal/test/envtest" // clears the user's settings
	"github.com/connectraft/connect/wal"
)

func TestWaiterRetriesOnlyTemporaryErrors(t *testing.T) {
	bind := func(errno syscall.Errno) error {
		return &net.OpError{Op: "listen", Err: os.NewSyscallError("bind", errno)}
	}
	diskFull, overQuota := syscall.ENOSPC, syscall.EDQUOT
	if runtime.GOOS == "windows" {
		diskFull, overQuota = 39, 112 // ERROR_HANDLE_DISK_FULL and ERROR_DISK_FULL
	}

	const limit = time.Minute
	for _, c := range []struct {
		err  error
		want time.Duration
	}{
		{bind(syscall.EADDRINUSE), limit},
		{bind(syscall.EADDRNOTAVAIL), limit},
		{&net.OpError{Op: "listen", Err: &net.DNSError{IsNotFound: true}}, limit},
		{&fs.PathError{Op: "mkdir", Err: syscall.EROFS}, limit},
		{&fs.PathError{Op: "mkdir", Err: syscall.EACCES}, limit},
		{&fs.PathError{Op: "mkdir", Err: diskFull}, limit},
		{&fs.PathError{Op: "mkdir", Err: overQuota}, limit},
		{wal.ErrDiskFull, limit},
		{bind(syscall.EACCES), 0},
		{&fs.PathError{Op: "sync", Err: syscall.EIO}, 0},
		{&wal.IdentityError{}, 0},
		{wal.ErrMissing, 0},
		{&config.Error{Problems: []config.Problem{{Err: fs.ErrNotExist}, {Reason: "unknown key"}}}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var log bytes.Buffer
			w := Waiter{Limit: limit, Logger: slog.New(slog.NewTextHandler(&log, nil))}
			start := time.Now()
			err := w.Do(t.Context(), func() error { return fmt.Errorf("step: %w", c.err) })
			if took := time.Since(start); !errors.Is(err, c.err) || took != c.want || w.Reason() != nil {
				t.Errorf("%v: Do = %v after %v, want %v; Reason = %v, want nil", c.err, err, took, c.want, w.Reason())
			}
			if lines, want := strings.Count(log.String(), "\n"), int(c.want/logInterval); lines != want {
				t.Errorf("%v: %d lines in the log, want %d", c.err, lines, want)
			}
		})
	}
}

func TestCancellationStopsWaiterImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const stopAfter = time.Second + time.Millisecond
		ctx, cancel := context.WithTimeout(t.Context(), stopAfter)
		defer cancel()
		w, start := Waiter{Limit: time.Hour, Logger: slog.New(slog.DiscardHandler)}, time.Now()
		if err := w.Do(ctx, func() error { return wal.ErrLocked }); !errors.Is(err, ErrStopped) || time.Since(start) != stopAfter {
			t.Errorf("Do = %v after %v, want ErrStopped at the context's deadline", err, time.Since(start))
		}
	})
}

// The virtual clock starts in the year 2000, like a machine without an RTC battery.
func TestWaiterRetriesUntilCertificateIsValid(t *testing.T) {
	authority, ca, err := certs.NewAuthority("test")
	if err != nil {
		t.Fatal(err)
	}
	issued, err := authority.Issue(certs.NodeName("test", 1), nil)
	if err != nil {
		t.Fatal(err)
	}
	write := func(text []byte) string {
		path := filepath.Join(t.TempDir(), "pem")
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	files, now := certs.Files{Cert: write(issued.Cert), Key: write(issued.Key), CA: write(ca.Cert)}, time.Now()
	synctest.Test(t, func(t *testing.T) {
		w := Waiter{Limit: 100 * 365 * 24 * time.Hour, Logger: slog.New(slog.DiscardHandler)}
		tries := 0
		err := w.Do(t.Context(), func() error {
			if tries++; tries == 3 {
				time.Sleep(time.Until(now))
			}
			_, err := certs.Load(files, certs.NodeName("test", 1))
			return err
		})
		if err != nil || tries != 3 {
			t.Errorf("Do = %v after %d tries, want nil after 3", err, tries)
		}
	})
}
