package boot

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"slices"
	"syscall"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/security/certs"
	"github.com/connectraft/connect/server/internal/request/auth"
	"github.com/connectraft/connect/wal"
)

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
