package rawio

import (
	"io"
	"net"
	"os"
	"syscall"
	"unsafe"
)

// Reader returns a reader that behaves like conn, including its deadlines. One Read may run at a time.
func Reader(conn net.Conn) io.Reader {
	raw := rawConn(conn)
	if raw == nil {
		return conn
	}
	r := &reader{conn: conn, raw: raw}
	r.try = func(fd uintptr) (done bool) {
		r.n, r.errno = call(syscall.SYS_READ, fd, r.buffer)
		return r.errno != syscall.EAGAIN
	}
	return r
}

// reader holds the argument and the results of try, so that a Read allocates no closure.
type reader struct {
	conn   net.Conn
	raw    syscall.RawConn
	try    func(fd uintptr) (done bool)
	buffer []byte
	n      int
	errno  syscall.Errno
}

func (r *reader) Read(b []byte) (int, error) {
	if len(b) == 0 || len(b) > bytesMax {
		return r.conn.Read(b)
	}
	r.buffer = b
	err := r.raw.Read(r.try)
	r.buffer = nil
	switch {
	case err != nil:
		if op, ok := err.(*net.OpError); ok {
			op.Op = "read" // package net reports "raw-read"
		}
		return 0, err
	case r.errno != 0:
		return 0, &net.OpError{Op: "read", Net: "tcp", Source: r.conn.LocalAddr(), Addr: r.conn.RemoteAddr(),
			Err: os.NewSyscallError("read", r.errno)}
	case r.n == 0:
		return 0, io.EOF
	}
	return r.n, nil
}

// TryWriter returns a function that writes as much as the kernel accepts without blocking, and returns that count. The function
// ignores deadlines and leaves errors to the next ordinary write. It must not run concurrently with any other write.
func TryWriter(conn net.Conn) func([]byte) int {
	raw := rawConn(conn)
	if raw == nil {
		return writeNothing
	}
	var buffer []byte
	var n int
	write := func(fd uintptr) { n = Write(fd, buffer) } // created once, so that a call allocates nothing
	return func(b []byte) int {
		buffer, n = b, 0
		_ = raw.Control(write) // unlike raw.Write, it ignores the deadline of an earlier write
		buffer = nil
		return n
	}
}

// Write writes to a non-blocking socket, and returns the number of bytes written. That is 0 after an error.
func Write(fd uintptr, b []byte) (n int) {
	if len(b) > bytesMax {
		n, _ = syscall.Write(int(fd), b)
	} else {
		n, _ = call(syscall.SYS_WRITE, fd, b)
	}
	return max(n, 0)
}

// rawConn returns nil unless conn is a plain TCP connection.
func rawConn(conn net.Conn) syscall.RawConn {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return nil
	}
	raw, _ := tcp.SyscallConn() // nil after an error
	return raw
}

// call reads or writes a non-blocking socket. The count is -1 after an error.
func call(trap, fd uintptr, b []byte) (int, syscall.Errno) {
	for {
		n, _, errno := syscall.RawSyscall(trap, fd, uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)))
		if errno != syscall.EINTR {
			return int(n), errno
		}
	}
}
