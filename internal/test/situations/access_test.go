package situations

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
)

func accessRows() []row {
	var leaked []net.Conn
	return []row{
		{situation: overview.LoginNeeded, secure: true, advice: "provide a valid token",
			cause:     func(d *drill) { d.flags, _, _ = strings.Cut(d.flags, " --token-file") },
			manualFix: func(d *drill) { d.flags += " --token-file " + overview.ShellQuote(d.file("token")) }},
		{situation: overview.TLSFailed, secure: true, advice: "Member 3 runs without TLS", manualFix: restoreFiles, cause: func(d *drill) {
			d.Kill(d.Nodes[2])
			d.edit(d.Nodes[2], "[tls]\n", "[tls]\noperators = \"off\"\n")
			d.StartAll()
		}},
		{situation: overview.CertificateExpired, secure: true, cause: expireMajority, advice: "Do not restart it",
			command: "connect cert --renew", then: startAll},
		{situation: overview.CertificateExpired, variant: "and the key of the CA is lost", secure: true, advice: "Replace the CA",
			cause: func(d *drill) {
				expireMajority(d)
				d.must(os.Remove(d.file("ca.key")))
			},
			manualFix: replaceCA, then: startAll},
		{situation: overview.CAMismatch, secure: true, advice: "put both CAs in each", cause: halfReplaceCA, manualFix: func(d *drill) {
			d.must(os.WriteFile(d.file("ca.crt"), []byte(read(d.t, d.file("new/ca.crt"))), 0o600))
		}},
		{situation: overview.CertificateLacksAddress, secure: true, advice: "member 3 is not valid for 127.0.0.1", cause: dropAddress,
			command: "connect cert --renew"},
		{situation: overview.CertificatesRejected, secure: true, advice: "Member 3 has rejected its certificate files",
			cause: func(d *drill) { d.must(os.Rename(d.file("node-3.key"), d.file("key.away"))) },
			manualFix: func(d *drill) {
				d.await("connect status succeeds despite the warning", func() bool { return d.try("connect status"+d.flags) == 0 })
				d.must(os.Rename(d.file("key.away"), d.file("node-3.key")))
			}},
		{situation: overview.ConnectionsFull, config: "[limits]\nconnections = 8\n", advice: `8 of them from "127.0.0.1"`,
			cause: func(d *drill) {
				d.beforePoll = func() {
					conn, err := net.Dial("tcp", d.Nodes[0].Client)
					d.must(err)
					leaked = append(leaked, conn)
				}
				d.await("member 1 logs that it rejects clients", func() bool {
					d.beforePoll()
					return strings.Contains(read(d.t, d.Nodes[0].Log), "rejecting new client connections")
				})
			},
			manualFix: func(d *drill) {
				d.beforePoll = nil
				for _, conn := range leaked {
					d.must(conn.Close())
				}
			}},
		{situation: overview.UsersRejected, secure: true, advice: "may still accept revoked tokens",
			cause: func(d *drill) {
				d.must(os.Rename(d.file("users.toml"), d.file("users.away")))
				for _, member := range []string{"Member 1", "Member 2", "Member 3"} {
					d.awaitAdvice(overview.UsersRejected, member)
				}
			},
			manualFix: func(d *drill) { d.must(os.Rename(d.file("users.away"), d.file("users.toml"))) }},
		{situation: overview.LoginNeeded, variant: "on a member whose users file is outvoted", secure: true,
			advice:    "Member 3 is running but rejects the token",
			cause:     giveOtherUsers,
			manualFix: copyUsers},
		{situation: overview.LoginNeeded, variant: "and the token is rejected", secure: true, advice: "Locked out",
			cause: func(d *drill) { d.must(os.WriteFile(d.file("token"), []byte("a-token-that-no-user-has"), 0o600)) },
			manualFix: func(d *drill) {
				d.must(os.Remove(d.file("token")))
				d.mustRun("connect user add ops --role admin --users " + overview.ShellQuote(d.file("users.toml")) +
					" --token-file " + overview.ShellQuote(d.file("token")))
			}},
	}
}

// giveOtherUsers restarts member 3 with a users file that lacks the operator.
func giveOtherUsers(d *drill) {
	d.must(os.WriteFile(d.file("own.toml"), []byte(strings.Replace(users, "ann", "bob", 1)), 0o600))
	d.Kill(d.Nodes[2])
	d.edit(d.Nodes[2], "users.toml", "own.toml")
	d.StartAll()
}

func copyUsers(d *drill) { d.must(os.WriteFile(d.file("own.toml"), []byte(users), 0o600)) }

// replaceCA does the first steps of "Replace the CA" in docs/security.md. The nodes share the operator's files,
// so nothing has to be copied.
func replaceCA(d *drill) {
	old := read(d.t, d.file("ca.crt"))
	d.must(os.Remove(d.file("ca.crt")))
	d.mustRun("connect cert --renew --config " + overview.ShellQuote(d.file("cluster.toml")))
	d.must(os.WriteFile(d.file("ca.crt"), []byte(read(d.t, d.file("ca.crt"))+old), 0o600))
}

// halfReplaceCA gives member 3 a certificate of a new CA, which only that member trusts.
func halfReplaceCA(d *drill) {
	d.mustRun("connect cert --config " + overview.ShellQuote(d.file("cluster.toml")) + " --dir " + overview.ShellQuote(d.file("new")))
	d.must(os.WriteFile(d.file("new/ca.crt"), []byte(read(d.t, d.file("new/ca.crt"))+read(d.t, d.file("ca.crt"))), 0o600))
	d.Kill(d.Nodes[2])
	d.edit(d.Nodes[2], "ca.crt", "new/ca.crt")
	for _, name := range []string{"node-3.crt", "node-3.key"} {
		d.must(os.Rename(d.file("new/"+name), d.file(name)))
	}
	d.StartAll()
}

// dropAddress makes member 3 present a certificate for other addresses to its clients, as after a move.
func dropAddress(d *drill) {
	n := d.Nodes[2]
	d.Kill(n)
	d.edit(n, `clients = "off"`, `clients = "optional"`)
	d.resign(n, func(c *x509.Certificate) { c.IPAddresses = nil })
	d.StartAll()
	d.connect("status --wait --timeout " + waittest.Max.String()) // the cluster is still healthy
}

// expireMajority lets the certificates of two members expire, and kills the third. It checks that connect recover reports
// the expiry instead of offering a recovery.
func expireMajority(d *drill) {
	d.Kill(d.Nodes[0])
	for _, n := range d.Nodes[1:] {
		// A node rejects an expired certificate at startup, so the validity must outlast the startup, however slow it is.
		for validity := time.Second; !d.startsWithin(n, validity); validity *= 2 {
		}
	}
	d.awaitAdvice(overview.CertificateExpired, "Member 2")
	d.awaitAdvice(overview.CertificateExpired, "Member 3")
	if code := d.try("connect recover " + overview.ShellQuote(d.Nodes[0].Dir) + d.flags); code != 1 || strings.Contains(d.shown, "--apply") ||
		!strings.Contains(d.shown, "expired") {
		d.t.Errorf("connect recover: exit code = %d, want 1 with an expiry error and no --apply suggestion:\n%s", code, d.shown)
	}
}

// startsWithin restarts a node with a certificate that expires after validity, and reports whether it has come up with it.
func (d *drill) startsWithin(n *proctest.Node, validity time.Duration) (isUp bool) {
	d.Kill(n)
	end := time.Now().Add(validity + time.Second).Truncate(time.Second)
	d.resign(n, func(c *x509.Certificate) { c.NotAfter = end })
	d.Start(n)
	d.await("the node is up, or its certificate has expired", func() bool {
		code, _ := n.Get("/healthz") // a running node rejects this request, which lacks TLS
		isUp = code == 400
		return isUp || time.Now().After(end)
	})
	return isUp
}

// resign modifies a node's certificate, and signs it again with the CA.
func (d *drill) resign(n *proctest.Node, change func(*x509.Certificate)) {
	name := d.file(fmt.Sprint("node-", n.ID))
	ca, err := tls.LoadX509KeyPair(d.file("ca.crt"), d.file("ca.key"))
	d.must(err)
	own, err := tls.LoadX509KeyPair(name+".crt", name+".key")
	d.must(err)
	change(own.Leaf)
	signed, err := x509.CreateCertificate(rand.Reader, own.Leaf, ca.Leaf, own.Leaf.PublicKey, ca.PrivateKey)
	d.must(err)
	d.must(os.WriteFile(name+".crt", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: signed}), 0o600))
}
