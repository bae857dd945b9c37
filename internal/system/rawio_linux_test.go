package system_test

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/system/rawio"
)

func connect(t *testing.T) (local, remote net.Conn) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = listener.Close() }()
	if local, err = net.Dial("tcp", listener.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if remote, err = listener.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = local.Close(), remote.Close() })
	return local, remote
}

func TestWritesUntilTheSocketIsFull(t *testing.T) {
	for _, repeats := range []int{1000, 100_000} {
		local, remote := connect(t)
		tryWrite, chunk := rawio.TryWriter(local), bytes.Repeat([]byte("abcdefg"), repeats)
		var sent []byte
		for n := tryWrite(chunk); n > 0; n = tryWrite(chunk) {
			sent = append(sent, chunk[:n]...)
		}
		_ = local.Close()
		received, err := io.ReadAll(rawio.Reader(remote))
		if err != nil || len(sent) == 0 || !bytes.Equal(received, sent) {
			t.Errorf("sent %d bytes, received %d, error %v", len(sent), len(received), err)
		}
	}
}

func TestReadErrors(t *testing.T) {
	local, remote := connect(t)
	reader := rawio.Reader(local)
	expect := func(want error) {
		t.Helper()
		n, err := reader.Read(make([]byte, 1))
		if n != 0 || !errors.Is(err, want) {
			t.Errorf("Read returned %d, %v, want %v", n, err, want)
		}
		if op, ok := errors.AsType[*net.OpError](err); !ok || op.Op != "read" {
			t.Errorf("%q does not name the operation as package net does", err)
		}
	}
	_ = local.SetReadDeadline(time.Now().Add(time.Millisecond))
	expect(os.ErrDeadlineExceeded)
	_ = local.SetReadDeadline(time.Time{})
	_ = remote.(*net.TCPConn).SetLinger(0)
	_ = remote.Close()
	expect(syscall.ECONNRESET)
	_ = local.Close()
	expect(net.ErrClosed)
}
