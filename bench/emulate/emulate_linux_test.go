package emulate

import (
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// TestDelays checks that the emulator delays fsyncs and round trips, with this process as the only server. It checks only lower
// bounds, which also hold on a busy machine.
func TestDelays(t *testing.T) {
	const roundTrip, fsync = 40 * time.Millisecond, 30 * time.Millisecond
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	m, err := Start(roundTrip, fsync, func() []int { return []int{os.Getpid()} })
	check(err)

	file, err := os.Create(filepath.Join(t.TempDir(), "file"))
	check(err)
	defer file.Close()
	start := time.Now()
	if check(file.Sync()); time.Since(start) < fsync {
		t.Errorf("fsync took %v, want at least the emulated delay", time.Since(start))
	}

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	defer listener.Close()
	go func() {
		if conn, err := listener.Accept(); err == nil {
			_, _ = io.Copy(conn, conn)
		}
	}()
	address, err := m.Proxy(0, listener.Addr().String())
	check(err)
	conn, err := net.Dial("tcp", address)
	check(err)
	defer conn.Close()
	for range 2 { // the first includes the handshake
		start = time.Now()
		_, err = conn.Write([]byte{1})
		check(err)
		_, err = conn.Read(make([]byte, 1))
		if check(err); time.Since(start) < roundTrip {
			t.Errorf("round trip took %v, want at least the emulated delay", time.Since(start))
		}
	}
}
