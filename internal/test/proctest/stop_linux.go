package proctest

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// signaled notes whether the node is stopped. After SIGSTOP it returns when every thread stands still: a busy processor may
// run some of them for a while.
func (n *Node) signaled(sent syscall.Signal) error {
	if sent == syscall.SIGCONT {
		n.stopped = false
	}
	if sent != syscall.SIGSTOP {
		return nil
	}
	n.stopped = true
	for {
		err := unix.Waitid(unix.P_PID, n.PID(), nil, unix.WSTOPPED|unix.WNOWAIT, nil)
		if err != unix.EINTR {
			return err
		}
	}
}
