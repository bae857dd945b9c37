package main_test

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

// secureCluster is a cluster of real processes whose certificates connect cert has made.
type secureCluster struct {
	*proctest.Cluster
	t       *testing.T
	command string // the command line
}

// startSecure starts three nodes that want a certificate of everyone.
func startSecure(t *testing.T) *secureCluster {
	t.Helper()
	c := &secureCluster{proctest.New(t, proctest.Self(t), 3, ""), t, proctest.Build(t, "../../cmd/connect")}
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

// as returns the configuration of whoever has one of the certificates; of nobody for "".
func (c *secureCluster) as(name string) *tls.Config {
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

// say sends a line to a client port and returns the first line of the answer.
func (c *secureCluster) say(n *proctest.Node, config *tls.Config, line string) (string, error) {
	conn, err := tls.Dial("tcp", n.Client, config)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	return resptest.New(conn).Do(line, waittest.Timeout)
}

// increment has a node acknowledge an increment.
func (c *secureCluster) increment(n *proctest.Node, k *count) {
	c.t.Helper()
	c.Await(fmt.Sprintf("node %d acknowledges an increment", n.ID), func() bool {
		reply, err := c.say(n, c.as("client"), "incr")
		if err != nil {
			c.t.Fatal(err)
		}
		return k.note(c.t, reply)
	})
}

// TestMutualTLS runs a cluster on which every port asks for a certificate: it serves RESP and the binary protocol,
// and goes on when a node is killed and comes back.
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
	if _, err := c.connect("transfer", "1"); err != nil { // the one that is killed leads
		t.Fatal(err)
	}
	c.Kill(killed)
	c.increment(c.Nodes[1], &k)
	users, err := client.Open(client.Options{Addresses: []string{c.Nodes[2].Client}, TLS: c.as("client"),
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
	t.Run("nobody else", c.refusals)
}

// refusals tries every port without a certificate, with one of another CA, and with a good one for something else.
func (c *secureCluster) refusals(t *testing.T) {
	n := c.Nodes[0]
	foreign := c.as("")
	foreign.Certificates = []tls.Certificate{foreignPair(t, certs.OperatorName("test"))}
	for _, test := range []struct {
		name   string
		config *tls.Config
	}{{"no certificate", c.as("")}, {"one of another CA", foreign}} {
		if answer, err := c.say(n, test.config, "get"); err == nil || !strings.Contains(err.Error(), "remote error: tls") {
			t.Errorf("client port, %s: %q, %v", test.name, answer, err)
		}
	}
	if conn, err := resptest.Dial(n.Client); err != nil {
		t.Error(err)
	} else {
		defer conn.Close()
		if answer, err := conn.Do("get", waittest.Timeout); answer != "-ERR this port requires TLS" {
			t.Errorf("client port, no TLS: %q, %v", answer, err)
		}
	}
	for _, test := range []struct {
		name, path string
		config     *tls.Config
		want       int
	}{
		{"no certificate", "/status", c.as(""), http.StatusForbidden},
		{"one of another CA", "/status", foreign, http.StatusForbidden},
		{"that of a client", "/v1/drain", c.as("client"), http.StatusForbidden},
		{"that of an operator", "/status", c.as("operator"), http.StatusOK},
		{"a probe", "/healthz", c.as(""), http.StatusOK},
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
	// A node with the certificate of another does not even start.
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

// foreignPair returns a certificate for a name that another CA has signed.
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
