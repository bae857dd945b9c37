package process

import (
	"os"
	"os/signal"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// LogOutput makes stdout and stderr non-blocking, so that writes are dropped when their buffer is full. Otherwise a stalled
// reader would block a service that prints in Apply, and keep a panicking process from exiting. It returns a blocking duplicate
// of stderr for the logger.
func LogOutput() *os.File {
	signal.Ignore(syscall.SIGTTOU) // with "stty tostop", any output would suspend a background process
	for _, fd := range []int{syscall.Stdout, syscall.Stderr} {
		setNonblocking(fd)
	}
	// Unlike os.Stderr, a file created from a non-blocking descriptor uses the runtime's poller, so its writes wait.
	fd, err := unix.FcntlInt(uintptr(syscall.Stderr), syscall.F_DUPFD_CLOEXEC, 3)
	if err != nil {
		return os.Stderr
	}
	return os.NewFile(uintptr(fd), "/dev/stderr")
}

// setNonblocking makes a descriptor non-blocking. Pipes and terminals are reopened, so that other processes that share them are
// unaffected. Sockets, which systemd uses, cannot be reopened. Regular files are left unchanged.
func setNonblocking(fd int) {
	var s syscall.Stat_t
	if err := syscall.Fstat(fd, &s); err != nil {
		return
	}
	switch s.Mode & syscall.S_IFMT {
	case syscall.S_IFSOCK:
		_ = syscall.SetNonblock(fd, true)
	case syscall.S_IFIFO, syscall.S_IFCHR:
		mode, err := unix.FcntlInt(uintptr(fd), syscall.F_GETFL, 0)
		if err != nil {
			return
		}
		reopened, err := syscall.Open("/proc/self/fd/"+strconv.Itoa(fd),
			mode&syscall.O_ACCMODE|syscall.O_NONBLOCK|syscall.O_NOCTTY|syscall.O_CLOEXEC, 0)
		if err != nil {
			return // it belongs to another user, or has no reader
		}
		_, _ = unix.FcntlInt(uintptr(reopened), unix.F_SETPIPE_SZ, pipeBytes) // fails harmlessly for terminals
		_ = syscall.Dup3(reopened, fd, 0)
		_ = syscall.Close(reopened)
	}
}

// pipeBytes fits a panic's stack traces, and is the maximum for unprivileged users.
const pipeBytes = 1 << 20
