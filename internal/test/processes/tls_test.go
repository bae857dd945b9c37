package processes_test

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/security/certs"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/resptest"
	"github.com/connectraft/connect/internal/test/waittest"
)

// secureCluster is a cluster of real processes with certificates from connect cert.
type secureCluster struct {
	*proctest.Cluster
	t       *testing.T
	command string // path of the connect binary
}

// startSecure starts three nodes that require client certificates on every port.
func startSecure(t *testing.T) *secureCluster {
	t.Helper()
	c := &secureCluster{proctest.New(t, proctest.Self(t), 3, ""), t, proctest.Build(t, "../../../cmd/connect")}
	table, err := c.connect("cert", "--dir", c.file("certs"))
	if err != nil {
		t.Fatalf("%v: %s", err, table)
	}
	text, err := os.ReadFile(c.Config)
	if err == nil {
		err = os.WriteFile(c.Config, append(text, table+"clients = \"mutual\"\n"...), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	c.StartAll()
	return c
}

func (c *secureCluster) file(name string) string { return filepath.Join(c.Dir, name) }

// connect runs the command line with the cluster file, and returns what it prints.
func (c *secureCluster) connect(args ...string) (string, error) {
	command := exec.Command(c.command, append(proctest.Unhurried(args), "--config", c.Config)...)
	var stderr bytes.Buffer
	command.Stderr = &stderr
	out, err := command.Output()
	if err != nil {
		out = append(out, stderr.Bytes()...)
	}
	return string(out), err
}

// tlsConfig returns a client configuration with the named certificate, or without one if name is empty.
func (c *secureCluster) tlsConfig(name string) *tls.Config {
	c.t.Helper()
	ca, err := os.ReadFile(c.file("certs/ca.crt"))
	if err != nil {
		c.t.Fatal(err)
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(ca)
	if name != "" {
		own, err := tls.LoadX509KeyPair(c.file("certs/"+name+".crt"), c.file("certs/"+name+".key"))
		if err != nil {
			c.t.Fatal(err)
		}
		config.Certificates = []tls.Certificate{own}
	}
	return config
}

// send writes a line to a client port and returns the first line of the response.
func (c *secureCluster) send(n *proctest.Node, config *tls.Config, line string) (string, error) {
	conn, err := tls.Dial("tcp", n.Client, config)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	return resptest.New(conn).Do(line, waittest.Timeout)
}

// increment retries an increment until the node acknowledges it.
func (c *secureCluster) increment(n *proctest.Node, k *count) {
	c.t.Helper()
	c.Await(fmt.Sprintf("node %d acknowledges an increment", n.ID), func() bool {
		reply, err := c.send(n, c.tlsConfig("client"), "incr")
		if err != nil {
			c.t.Fatal(err)
		}
		return k.note(c.t, reply)
	})
}

// TestMutualTLS checks that a cluster with mutual TLS on every port serves RESP and the binary protocol, and stays available while a
// node is killed and restarted.
func TestMutualTLS(t *testing.T) {
	t.Parallel()
	proctest.Long(t)
	c := startSecure(t)
	if out, err := c.connect("status", "--wait"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	var k count
	for _, n := range c.Nodes {
		c.increment(n, &k)
	}
	killed := c.Nodes[0]
	if _, err := c.connect("transfer", "1"); err != nil { // make the victim the leader
		t.Fatal(err)
	}
	c.Kill(killed)
	c.increment(c.Nodes[1], &k)
	users, err := client.Open(client.Options{Addresses: []string{c.Nodes[2].Client}, TLS: c.tlsConfig("client"),
		Timeout: waittest.Max})
	if err != nil {
		t.Fatal(err)
	}
	defer users.Close()
	session, err := users.OpenSession(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	r, err := session.Do(t.Context(), client.Command("incr"))
	if err != nil || !k.note(t, strings.TrimSuffix(string(r.Answer), "\r\n")) {
		t.Errorf("the binary protocol: %q, %v", r.Answer, err)
	}
	c.Start(killed)
	if out, err := c.connect("status", "--wait"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	c.increment(killed, &k)
	t.Run("unauthorized clients", c.testRejections)
}

// testRejections tries each port with no certificate, one from another CA, and a valid one for the wrong identity.
func (c *secureCluster) testRejections(t *testing.T) {
	n := c.Nodes[0]
	foreign := c.tlsConfig("")
	foreign.Certificates = []tls.Certificate{foreignPair(t, certs.OperatorName("test"))}
	for _, test := range []struct {
		name   string
		config *tls.Config
	}{{"no certificate", c.tlsConfig("")}, {"untrusted CA", foreign}} {
		if reply, err := c.send(n, test.config, "get"); err == nil || !strings.Contains(err.Error(), "remote error: tls") {
			t.Errorf("client port, %s: %q, %v", test.name, reply, err)
		}
	}
	if conn, err := resptest.Dial(n.Client); err != nil {
		t.Error(err)
	} else {
		defer conn.Close()
		if reply, err := conn.Do("get", waittest.Timeout); reply != "-ERR this port requires TLS" {
			t.Errorf("client port, no TLS: %q, %v", reply, err)
		}
	}
	for _, test := range []struct {
		name, path string
		config     *tls.Config
		want       int
	}{
		{"no certificate", "/status", c.tlsConfig(""), http.StatusForbidden},
		{"untrusted CA", "/status", foreign, http.StatusForbidden},
		{"client certificate", "/v1/drain", c.tlsConfig("client"), http.StatusForbidden},
		{"operator certificate", "/status", c.tlsConfig("operator"), http.StatusOK},
		{"a probe", "/healthz", c.tlsConfig(""), http.StatusOK},
	} {
		operator := http.Client{Transport: &http.Transport{TLSClientConfig: test.config, DisableKeepAlives: true}}
		response, err := operator.Get("https://" + n.Admin + test.path)
		if err != nil {
			t.Errorf("admin port, %s: %v", test.name, err)
			continue
		}
		_ = response.Body.Close()
		if response.StatusCode != test.want {
			t.Errorf("admin port, %s: %s", test.name, response.Status)
		}
	}
	// A node fails to start with another node's certificate.
	command := exec.Command(proctest.Self(t), "-config", c.file("stolen.toml"), "-id", "3", "-data", c.file("n3"))
	text, err := os.ReadFile(c.Config)
	if err == nil {
		err = os.WriteFile(c.file("stolen.toml"), bytes.ReplaceAll(text, []byte("node-{id}"), []byte("node-2")), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	out, err := command.CombinedOutput()
	want := "is for connect://test/node/2; want connect://test/node/3"
	if proctest.ExitCode(err) != 2 || !bytes.Contains(out, []byte(want)) {
		t.Errorf("the certificate of another node: %v\n%s", err, out)
	}
}

// foreignPair returns a certificate for name, signed by a different CA.
func foreignPair(t *testing.T, name string) tls.Certificate {
	t.Helper()
	ca, _, err := certs.NewAuthority("test")
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.Issue(name, nil)
	if err != nil {
		t.Fatal(err)
	}
	own, err := tls.X509KeyPair(pair.Cert, pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	return own
}
