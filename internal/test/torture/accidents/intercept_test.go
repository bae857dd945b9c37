//go:build linux && (amd64 || arm64)

package accidents_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// intercepted names the system calls that block until the test has handled them.
var intercepted = map[uint32]string{
	unix.SYS_FSYNC: "fsync", unix.SYS_FDATASYNC: "fsync", unix.SYS_RENAMEAT: "rename", unix.SYS_UNLINKAT: "unlink",
	unix.SYS_PREAD64: "read", unix.SYS_GETDENTS64: "read", unix.SYS_STATFS: "statfs",
}

// systemCall is the kernel's struct seccomp_notif.
type systemCall struct {
	id        uint64
	thread, _ uint32
	number, _ uint32
	_         uint64
	args      [6]uint64
}

// callResult is the kernel's struct seccomp_notif_resp.
type callResult struct {
	id, _ uint64
	errno int32
	flags uint32
}

// errContinue makes the kernel execute an intercepted call.
var errContinue = errors.New("continue")

func descriptorPath(thread uint32, descriptor uint64) string {
	return fmt.Sprintf("/proc/%d/fd/%d", thread, descriptor)
}

// path returns the file that the call refers to. Like the other methods, it ignores errors, because the process may be dead.
func (c *systemCall) path() string {
	opened, _ := os.Readlink(descriptorPath(c.thread, c.args[0])) // empty for AT_FDCWD
	switch intercepted[c.number] {
	case "statfs":
		return c.text(0)
	case "rename", "unlink":
		return filepath.Join(opened, c.text(1))
	}
	return opened
}

func (c *systemCall) text(arg int) string {
	text := make([]byte, unix.PathMax)
	c.access(arg, text, (*os.File).ReadAt)
	text, _, _ = bytes.Cut(text, []byte{0})
	return string(text)
}

// access reads or writes the memory that an argument points to.
func (c *systemCall) access(arg int, data []byte, operation func(*os.File, []byte, int64) (int, error)) {
	if memory, err := os.OpenFile(fmt.Sprintf("/proc/%d/mem", c.thread), os.O_RDWR, 0); err == nil {
		_, _ = operation(memory, data, int64(c.args[arg]))
		check(memory.Close())
	}
}

// startIntercepted starts a process whose intercepted calls get their result from handle. That needs Linux 5.19, but no privileges.
// done is closed once the process has exited, and handle is no longer running.
func startIntercepted(cmd *exec.Cmd, withReads bool, handle func(*systemCall) error) (done <-chan struct{}, err error) {
	started, exited, served := make(chan error), make(chan struct{}), make(chan struct{})
	go func() {
		runtime.LockOSThread() // the child inherits the filter of this thread, which is never reused
		listener, err := installFilter(withReads)
		if err == nil {
			cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
			err = cmd.Start()
		}
		if started <- err; err != nil {
			return
		}
		go func() {
			defer close(served)
			serveCalls(listener, exited, handle)
		}()
		_ = cmd.Wait() // the process is usually killed
		close(exited)
	}()
	return served, <-started
}

func installFilter(withReads bool) (listener uintptr, err error) {
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}} // loads the number of the call
	for number, operation := range intercepted {
		if operation == "read" && !withReads { // one command may read thousands of times
			continue
		}
		filter = append(filter, unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ, K: number, Jf: 1},
			unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF})
	}
	filter = append(filter, unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW})
	check(unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER,
		unix.SECCOMP_FILTER_FLAG_NEW_LISTENER|unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV,
		uintptr(unsafe.Pointer(&unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})))
	if errno != 0 {
		return 0, fmt.Errorf("%w: seccomp: %w", errors.ErrUnsupported, errno)
	}
	return listener, nil
}

func serveCalls(listener uintptr, exited <-chan struct{}, handle func(*systemCall) error) {
	defer unix.Close(int(listener))
	for {
		select {
		case <-exited:
			return
		default:
		}
		ready := []unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}
		if _, err := unix.Poll(ready, 100); err != nil || ready[0].Revents&unix.POLLIN == 0 {
			continue
		}
		var call systemCall
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&call))); errno != 0 {
			continue // a signal has interrupted the call
		}
		result := callResult{id: call.id}
		if err := handle(&call); err == errContinue {
			result.flags = unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE
		} else if err != nil {
			result.errno = -int32(err.(syscall.Errno))
		}
		for errno := unix.EINTR; errno == unix.EINTR; {
			_, _, errno = unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&result)))
		}
	}
}
