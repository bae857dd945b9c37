package socket

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/porttest"
)

// TestNoKeyIsNamedThatIsNotThere listens at an address of another machine. The error must not suggest a key that does not
// exist, such as listen_http.
func TestNoKeyIsNamedThatIsNotThere(t *testing.T) {
	fulltest.Only(t)
	logger := slog.New(slog.DiscardHandler)
	for name, want := range map[string]string{"client": `listen_client in [[member]]`, "http": `"0.0.0.0:7301" for all`} {
		if _, err := Listen(t.Context(), name, "192.0.2.1:7301", "", logger); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", name, err, want)
		}
	}
}

// A listener moves to the new address of its name, unless it cannot bind that address.
func TestAListenerFollowsItsName(t *testing.T) {
	fulltest.Only(t)
	second, err := net.Listen("tcp", "127.0.0.2:0")
	if err != nil {
		t.Skipf("needs a second loopback address, which macOS lacks by default: %v", err)
	}
	_ = second.Close()
	var address atomic.Pointer[string]
	find := func(context.Context, string, string) ([]netip.Addr, error) {
		return []netip.Addr{netip.MustParseAddr(*address.Load())}, nil
	}
	_, port, _ := net.SplitHostPort(porttest.Address(t))
	first, err := net.Listen("tcp", "127.0.0.1:"+port)
	if err != nil {
		t.Fatal(err)
	}
	l := &namedListener{name: "client", host: "node-1", port: port, find: find,
		logger: slog.New(slog.DiscardHandler)}
	l.listener.Store(first)
	accepted := make(chan net.Addr)
	go func() {
		defer close(accepted)
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			accepted <- conn.LocalAddr()
			_ = conn.Close()
		}
	}()
	for _, step := range []struct{ name, listens string }{
		{"127.0.0.1", "127.0.0.1"},
		{"127.0.0.2", "127.0.0.2"},
		{"192.0.2.1", "127.0.0.2"}, // not of this machine
		{"127.0.0.1", "127.0.0.1"},
	} {
		address.Store(&step.name)
		l.move(t.Context())
		want := net.JoinHostPort(step.listens, port)
		conn, err := net.Dial("tcp", want)
		if err != nil {
			t.Fatalf("the name has the address %s: %v", step.name, err)
		}
		if at := <-accepted; at.String() != want {
			t.Errorf("accepted at %s, want %s", at, want)
		}
		_ = conn.Close()
	}
	if err := l.Close(); err != nil {
		t.Error(err)
	}
	if _, more := <-accepted; more {
		t.Error("it accepts after it was closed")
	}
}
