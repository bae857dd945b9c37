package main

import (
	"io"
	"net"
	"os/exec"
	"strings"
	"testing"
)

// Automatic AOF rewrites must be disabled. A rewrite is equivalent to a snapshot, which no other system takes during a measurement.
func TestLogIsNotRewritten(t *testing.T) {
	if _, err := exec.LookPath("redis-server"); err != nil {
		t.Skipf("redis-server is not installed: %v", err)
	}
	system, err := open(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer system.Close()
	conn, err := net.Dial("tcp", system.(*server).Addresses[0])
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, "config get auto-aof-rewrite-percentage\r\nquit\r\n"); err != nil {
		t.Fatal(err)
	}
	if reply, err := io.ReadAll(conn); err != nil || !strings.Contains(string(reply), "\r\n0\r\n") {
		t.Errorf("auto-aof-rewrite-percentage = %q, %v; want 0", reply, err)
	}
}
