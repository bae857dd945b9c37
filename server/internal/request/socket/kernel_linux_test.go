package socket

import (
	"net"
	"os"
	"syscall"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
)

// pipeBackedConn has the descriptor of a pipe, for which TIOCOUTQ fails, as it may for a socket in a sandbox.
type pipeBackedConn struct {
	net.Conn
	pipe *os.File
}

func (c pipeBackedConn) SyscallConn() (syscall.RawConn, error) { return c.pipe.SyscallConn() }

// A stopping node that took a failed query for an empty send queue would reset the connection with responses still queued.
func TestDeliveredIsFalseIfTheSendQueueIsUnknown(t *testing.T) {
	fulltest.Only(t)
	idle, _ := pair(t)
	if !Delivered(idle) {
		t.Error("Delivered = false for a socket that has sent nothing")
	}

	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	if Delivered(pipeBackedConn{idle, w}) {
		t.Error("Delivered = true, although the ioctl has failed")
	}
}
