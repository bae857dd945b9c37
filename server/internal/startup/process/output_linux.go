package process

import (
	"os"
	"os/signal"
	"strconv"
	"syscall"
)

// unblockOutput makes writes to stdout and stderr drop what a pipe, a terminal or a socket has no room for. Otherwise a
// hanging reader would block a service that prints in Apply, and keep a panicking program from ending.
func LogOutput() *os.File {
	signal.Ignore(syscall.SIGTTOU) // "stty tostop" would stop a node in the background at its next line
	for _, fd := range []int{syscall.Stdout, syscall.Stderr} {
		unblock(fd)
	}
	// Unlike os.Stderr, a file created from a non-blocking descriptor uses the runtime's poller, so its writes wait.
	fd, err := fcntl(syscall.Stderr, syscall.F_DUPFD_CLOEXEC, 3)
	if err != nil {
		return os.Stderr
	}
	return os.NewFile(uintptr(fd), "/dev/stderr")
}

// unblock makes one descriptor non-blocking. It reopens a pipe or terminal, because other processes may share it and
// must not be affected. A socket, which systemd gives each service, cannot be reopened. A file needs nothing.
func unblock(fd int) {
	var s syscall.Stat_t
	if err := syscall.Fstat(fd, &s); err != nil {
		return
	}
	switch s.Mode & syscall.S_IFMT {
	case syscall.S_IFSOCK:
		_ = syscall.SetNonblock(fd, true)
	case syscall.S_IFIFO, syscall.S_IFCHR:
		mode, err := fcntl(fd, syscall.F_GETFL, 0)
		if err != nil {
			return
		}
		own, err := syscall.Open("/proc/self/fd/"+strconv.Itoa(fd),
			mode&syscall.O_ACCMODE|syscall.O_NONBLOCK|syscall.O_NOCTTY|syscall.O_CLOEXEC, 0)
		if err != nil {
			return // of another user, or without a reader
		}
		_, _ = fcntl(own, setPipeSize, pipeBytes) // not for terminals
		_ = syscall.Dup3(own, fd, 0)
		_ = syscall.Close(own)
	}
}

const (
	setPipeSize = 1031    // F_SETPIPE_SZ
	pipeBytes   = 1 << 20 // holds the stacks of a panic; the most that any user may ask for
)

func fcntl(fd, command, argument int) (int, error) {
	r, _, errno := syscall.Syscall(syscall.SYS_FCNTL, uintptr(fd), uintptr(command), uintptr(argument))
	if errno != 0 {
		return 0, errno
	}
	return int(r), nil
}
