package main_test

import (
	"io"
	"net"
	"strings"
	"testing"
)

// The operator passes a new node's client port, which uses another protocol, or its peer port, which closes the connection.
func TestMemberAddWithWrongPort(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	for _, response := range []string{"-ERR wrong number of arguments\r\n", ""} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
		go func() {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				_, _ = conn.Read(make([]byte, 4<<10))
				_, _ = io.WriteString(conn, response)
				_ = conn.Close()
			}
		}()
		r := connectUntilSaid(t, "waiting for", "member", "add", l.Addr().String(), "--admin="+f.address(1))
		if !strings.Contains(r.stderr, "the node's admin address") || strings.Contains(r.stderr, "join = true") {
			t.Errorf("response %q: stderr = %q, want a hint about the admin address", response, r.stderr)
		}
	}
}
