package situations

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/test/proctest"
)

func accessRows() []row {
	return []row{
		{situation: overview.LoginNeeded, secure: true, says: "show it a token",
			cause:  func(d *drill) { d.flags, _, _ = strings.Cut(d.flags, " --token-file") },
			byHand: func(d *drill) { d.flags += " --token-file " + overview.Word(d.file("token")) }},
		{situation: overview.TLSFails, secure: true, says: "check [tls]", byHand: restoreFiles, cause: func(d *drill) {
			d.Kill(d.Nodes[2])
			d.edit(d.Nodes[2], "[tls]\n", "[tls]\noperators = \"off\"\n")
			d.StartAll()
		}},
		{situation: overview.CertificateExpired, secure: true, cause: expireMajority, says: "Do not restart it",
			command: "connect cert --renew", then: startAll},
	}
}

// expireMajority lets the certificates of two members expire, and ends the third. connect recover must not take the two for lost.
func expireMajority(d *drill) {
	d.Kill(d.Nodes[0])
	for _, n := range d.Nodes[1:] {
		// A node takes no certificate that has expired already, so its life has to outlast the start, however long that takes.
		for life := time.Second; !d.startsWithin(n, life); life *= 2 {
		}
	}
	d.advised(overview.CertificateExpired, "Member 2")
	d.advised(overview.CertificateExpired, "Member 3")
	if code := d.try("connect recover " + overview.Word(d.Nodes[0].Dir) + d.flags); code != 1 || strings.Contains(d.shown, "--apply") ||
		!strings.Contains(d.shown, "expired") {
		d.t.Errorf("connect recover ends with %d:\n%s", code, d.shown)
	}
}

// startsWithin restarts a node with a certificate that expires after life, and reports whether it has come up with it.
func (d *drill) startsWithin(n *proctest.Node, life time.Duration) (isUp bool) {
	d.Kill(n)
	name := d.file(fmt.Sprint("node-", n.ID))
	ca, err := tls.LoadX509KeyPair(d.file("ca.crt"), d.file("ca.key"))
	d.must(err)
	own, err := tls.LoadX509KeyPair(name+".crt", name+".key")
	d.must(err)
	own.Leaf.NotAfter = time.Now().Add(life + time.Second).Truncate(time.Second)
	signed, err := x509.CreateCertificate(rand.Reader, own.Leaf, ca.Leaf, own.Leaf.PublicKey, ca.PrivateKey)
	d.must(err)
	d.must(os.WriteFile(name+".crt", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: signed}), 0o600))
	d.Start(n)
	d.await("the node is up, or its certificate has expired", func() bool {
		code, _ := n.Get("/healthz") // without TLS, which a node that is up refuses
		isUp = code == 400
		return isUp || time.Now().After(own.Leaf.NotAfter)
	})
	return isUp
}
