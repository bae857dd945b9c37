package proctest

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// signaled records whether the node is stopped. After SIGSTOP it returns once every thread has stopped:
// on a busy machine some may run on for a while.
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
