package main

import (
	"crypto/tls"
	"maps"
	"os"
	"strings"
	"testing"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/internal/operate/overview"
)

// certHome is a working directory with the cluster file and the certificates of two members, which also name lb.example.com.
type certHome struct {
	*testing.T
	dir string
}

func newCertHome(t *testing.T) certHome {
	h := certHome{t, t.TempDir()}
	t.Setenv("CONNECT_CERTS", "")
	h.run("init db-1.example.com DB-2.example.com")
	_, table, stderr := runIn(t, h.dir, "cert", "--host", "lb.example.com")
	if strings.Contains(stderr, "warning") {
		t.Errorf("the first CA causes a warning:\n%s", stderr)
	}
	appendTo(t, "cluster.toml", table)
	return h
}

// run requires that a command succeeds, and returns its stderr.
func (h certHome) run(command string) string {
	h.Helper()
	code, _, stderr := runIn(h.T, h.dir, strings.Fields(command)...)
	if code != cli.ExitOK {
		h.Fatalf("%s: exit code %d: %s", command, code, stderr)
	}
	return stderr
}

func (h certHome) must(err error) {
	h.Helper()
	if err != nil {
		h.Fatal(err)
	}
}

// expectHosts compares the names in a node's certificate, except for localhost.
func (h certHome) expectHosts(node, want string) {
	h.Helper()
	cert, err := tls.LoadX509KeyPair(remote.CertFile("certs", node), remote.KeyFile("certs", node))
	h.must(err)
	if got := strings.Join(cert.Leaf.DNSNames, " "); got != "localhost "+want {
		h.Errorf("%s is valid for %s, want localhost %s", node, got, want)
	}
}

func (h certHome) expectText(stderr, want string) {
	h.Helper()
	if !strings.Contains(stderr, want) {
		h.Errorf("stderr lacks %q:\n%s", want, stderr)
	}
}

func (h certHome) removeCA() {
	h.must(os.Remove("certs/ca.crt"))
	h.must(os.Remove("certs/ca.key"))
}

func TestCertKeepsEarlierHosts(t *testing.T) {
	h := newCertHome(t)
	h.expectText(h.run("cert --renew"), "node-2.crt keeps lb.example.com, which")
	h.expectHosts("node-2", "DB-2.example.com lb.example.com")

	// A member's former address is reported, and does not spread to a new member.
	file, err := os.ReadFile("cluster.toml")
	h.must(err)
	h.must(os.WriteFile("cluster.toml", []byte(strings.ReplaceAll(string(file), "db-1", "moved")), 0o600))
	appendTo(t, "cluster.toml", "[[member]]\nid = 3\npeer = \"c:1\"\nclient = \"c:2\"\nadmin = \"c:3\"\njoin = true\n")
	h.expectText(h.run("cert"), "host name verification; to replace all certificates except the CA's, add --renew")
	h.expectHosts("node-3", "c lb.example.com")
	h.expectText(h.run("cert --renew"), "node-1.crt keeps db-1.example.com, lb.example.com, which")

	h.expectText(h.run("cert --renew --host lb.example.com"), "node-1.crt will not be valid for db-1.example.com, which")
	h.expectHosts("node-1", "moved.example.com lb.example.com")

	h.removeCA()
	h.run("cert --renew")
	h.expectHosts("node-1", "moved.example.com lb.example.com")

	h.expectText(h.run("cert --renew --host="), "will not be valid for lb.example.com")
	h.expectHosts("node-1", "moved.example.com")
}

func TestCertWarnsOfASecondCA(t *testing.T) {
	const warning = "has no CA, so this creates a new one"
	h := newCertHome(t)
	h.expectText(h.run("cert --dir other"), warning)
	if stderr := h.run("cert --renew"); strings.Contains(stderr, "warning") {
		t.Errorf("an ordinary renewal warns:\n%s", stderr)
	}

	h.removeCA()
	stderr := h.run("cert")
	h.expectText(stderr, warning)
	h.expectText(stderr, "node-1.crt was not replaced, but the certificate was issued by another CA")
}

func TestCertRejectsRenewalOfNothing(t *testing.T) {
	h := newCertHome(t)
	h.must(os.Rename("certs", "pki"))
	h.must(os.Mkdir("empty", 0o755))

	for _, command := range []string{"cert --renew", "cert --renew --dir empty"} {
		code, _, stderr := runIn(t, h.dir, strings.Fields(command)...)
		if code != cli.ExitFailed || cli.Exists("certs") || len(read(t, "empty")) > 0 {
			t.Errorf("%s: exit code %d, want 1 and no new files", command, code)
		}
		h.expectText(stderr, "has no certificates to renew")
	}
}

func TestCertRenewsInTheDirectoryOfTheVariable(t *testing.T) {
	h := newCertHome(t)
	h.must(os.Rename("certs", "pki"))
	t.Setenv("CONNECT_CERTS", "pki")

	before := read(t, "pki")
	h.run("cert --renew")
	after := read(t, "pki")
	if cli.Exists("certs") || after["ca.crt"] != before["ca.crt"] || after["node-1.crt"] == before["node-1.crt"] {
		t.Error("the certificates in $CONNECT_CERTS were not renewed with their CA")
	}

	appendTo(t, "cluster.toml", "[[member]]\nid = 3\npeer = \"c:1\"\nclient = \"c:2\"\nadmin = \"c:3\"\njoin = true\n")
	h.run("cert")
	if after = read(t, "pki"); cli.Exists("certs") || after["node-3.crt"] == "" {
		t.Error("the certificate of a new member was not created in $CONNECT_CERTS")
	}

	c := &remote.Cluster{Command: newStatus()}
	h.must(c.Locate())
	h.expectText(c.AdviceText([]overview.Advice{{Command: "connect cert --renew"}}), "connect cert --renew --dir pki")

	h.run("init --cluster dev -o dev.toml 127.0.0.1")
	code, _, stderr := runIn(t, h.dir, "cert", "--renew", "--config", "dev.toml")
	if code != cli.ExitFailed || !maps.Equal(after, read(t, "pki")) {
		t.Errorf("another cluster's renewal: exit code %d, want 1 and no change: %s", code, stderr)
	}

	h.run("cert --dir certs")
	h.expectText(h.run("cert --renew"), "$CONNECT_CERTS has another one")
}
