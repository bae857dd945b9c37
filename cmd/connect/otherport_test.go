package main_test

import (
	"io"
	"net"
	"strings"
	"testing"
)

// A new node is named by its client port, which answers in another protocol, or by its peer port, which hangs up.
func TestAddByAnotherPort(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	for _, answer := range []string{"-ERR wrong number of arguments\r\n", ""} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
		go func() {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				_, _ = conn.Read(make([]byte, 4<<10))
				_, _ = io.WriteString(conn, answer)
				_ = conn.Close()
			}
		}()
		r := connectUntilSaid(t, "waiting for", "member", "add", l.Addr().String(), "--admin="+f.address(1))
		if !strings.Contains(r.stderr, "the node's admin address") || strings.Contains(r.stderr, "join = true") {
			t.Errorf("after the answer %q it says %q", answer, r.stderr)
		}
	}
}
