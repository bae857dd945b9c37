package process

import (
	"os"
	"os/signal"
	"strconv"
	"syscall"
)

// unblockOutput lets writes to stdout and stderr drop what a pipe, a terminal or a socket has no room for,
// instead of waiting. Else a service that prints in Apply would stand still, and a program that panics
// would not end, for as long as the reader hangs.
func unblockOutput() {
	signal.Ignore(syscall.SIGTTOU) // "stty tostop" would stop a node in the background at its next line
	for _, fd := range []int{syscall.Stdout, syscall.Stderr} {
		unblock(fd)
	}
}

// unblock makes one descriptor non-blocking. Other processes may have the same pipe or terminal, and must
// not notice: so it is opened anew. A socket, which is what systemd gives each service, cannot be. A file
// needs nothing.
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
	pipeBytes   = 1 << 20 // takes the stacks of a panic at once; what any user may ask for
)

func fcntl(fd, command, argument int) (int, error) {
	r, _, errno := syscall.Syscall(syscall.SYS_FCNTL, uintptr(fd), uintptr(command), uintptr(argument))
	if errno != 0 {
		return 0, errno
	}
	return int(r), nil
}

// stderrThatWaits returns a file for what stderr is whose writes wait for room, as those to os.Stderr do no
// more.
func stderrThatWaits() *os.File {
	fd, err := fcntl(syscall.Stderr, syscall.F_DUPFD_CLOEXEC, 3)
	if err != nil {
		return os.Stderr
	}
	return os.NewFile(uintptr(fd), "/dev/stderr")
}
