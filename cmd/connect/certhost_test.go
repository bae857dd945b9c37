package main

import (
	"crypto/tls"
	"strings"
	"testing"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
)

func TestCertWithAdditionalHosts(t *testing.T) {
	dir := t.TempDir()
	runIn(t, dir, "init", "db.example.com")
	for _, host := range []string{"lb.example.com:7001", "https://lb.example.com", "a b", "a,"} {
		if code, _, stderr := runIn(t, dir, "cert", "--host", host); code != cli.ExitUsage || !strings.Contains(stderr, "--host") {
			t.Errorf("--host %q: exit code %d: %s", host, code, stderr)
		}
	}
	_, _, stderr := runIn(t, dir, "cert", "--host", "lb.example.com,2001:db8::1")
	cert, err := tls.LoadX509KeyPair("certs/node-1.crt", "certs/node-1.key")
	if err != nil {
		t.Fatal(err, stderr)
	}
	for _, host := range []string{"db.example.com", "lb.example.com", "2001:db8::1"} {
		if err := cert.Leaf.VerifyHostname(host); err != nil {
			t.Error(err)
		}
	}
}
