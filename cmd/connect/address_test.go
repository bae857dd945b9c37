package main_test

import (
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
)

func TestAdminFlagAcceptsUnusualAddressForms(t *testing.T) {
	t.Parallel()
	f := newFake(t, 1, 1)
	_, port, _ := net.SplitHostPort(f.address(1))
	expect(t, 0, "member", "list", "--admin", "[127.0.0.1]:0"+port)
}

func TestAdminFlagAcceptsAnIPv6Zone(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	f := newFake(t, 1, 1)
	l, err := net.Listen("tcp", "[::1]:0")
	if err != nil {
		t.Skipf("requires IPv6 on loopback: %v", err)
	}
	defer l.Close()
	go http.Serve(l, f.nodes[1])
	_, port, _ := net.SplitHostPort(l.Addr().String())
	expect(t, 0, "member", "list", "--admin", "[::1%1]:"+port)
}

// The second run of cert checks that the certificates from the first run are valid for the hosts.
func TestInitAndCertAcceptAllHosts(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "cluster.toml")
	expect(t, 0, "init", "-o", file, "[::1]", "fe80::1%Ethernet 2", "node_3.example.")
	if text, _ := os.ReadFile(file); !strings.Contains(string(text), `"[fe80::1%Ethernet 2]:7101"`) {
		t.Errorf("cluster file lacks the IPv6 address with a zone:\n%s", text)
	}
	cert := []string{"cert", "--config", file, "--dir", filepath.Join(dir, "certs")}
	expect(t, 0, cert...)
	if r := expect(t, 0, cert...); strings.Contains(r.stderr, "lacks") {
		t.Error(r.stderr)
	}
}
