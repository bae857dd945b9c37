package emulate

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// notification and response are struct seccomp_notif and struct seccomp_notif_resp; see seccomp_unotify(2).
type notification struct {
	id     uint64
	thread uint32
	_      [68]byte
}

type response struct {
	id uint64
	_  [16]byte // the system call returns 0
}

// interceptFsyncs installs a seccomp filter, which child processes inherit. It passes their fsyncs to this process.
func (m *Machines) interceptFsyncs() error {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the system call
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FSYNC, Jt: 2},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	runtime.LockOSThread() // both calls must be on one thread
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV |
		unix.SECCOMP_FILTER_FLAG_TSYNC | unix.SECCOMP_FILTER_FLAG_TSYNC_ESRCH
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return fmt.Errorf("delaying fsyncs requires seccomp in Linux 5.19 or later: %w", errno)
	}
	go m.serveFsyncs(listener)
	return nil
}

func (m *Machines) serveFsyncs(listener uintptr) {
	servers := map[uint32]int{} // by thread
	for {
		var n notification
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&n)))
		if errno != 0 { // a signal has interrupted either side
			continue
		}
		due := time.Now()
		server, isKnown := servers[n.thread]
		if !isKnown {
			server = slices.IndexFunc(m.processes(), func(process int) bool {
				_, err := os.Stat(fmt.Sprintf("/proc/%d/task/%d", process, n.thread))
				return err == nil
			})
		}
		if server >= 0 {
			servers[n.thread], due = server, due.Add(time.Duration(m.each[server].fsync.Load()))
		}
		go func() {
			sleepUntil(due)
			for errno := unix.EINTR; errno == unix.EINTR; { // any other error means that the server has exited
				_, _, errno = unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&response{id: n.id})))
			}
		}()
		runtime.Gosched() // the next call blocks this thread, which would delay the new goroutine
	}
}

// sleepUntil is more precise than time.Sleep, which may round up to a millisecond.
func sleepUntil(due time.Time) {
	for left := time.Until(due); left > 0; left = time.Until(due) {
		_ = unix.Nanosleep(new(unix.NsecToTimespec(int64(left))), nil) // only a signal ends it early
	}
}
