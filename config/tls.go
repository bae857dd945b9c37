package config

import (
	"cmp"
	"errors"
	"strconv"
	"strings"

	"github.com/connectraft/connect/internal/security/certs"
	"github.com/connectraft/connect/internal/system/tomlfile"
)

// TLS configures encryption, and which clients and nodes need a certificate. It is off unless all three files are set.
type TLS struct {
	// Cert, Key and CA are the paths of PEM files with the node's certificate, its private key and the trusted CAs. In
	// each path, {id} is replaced by the node ID, so that all nodes can share one configuration file.
	Cert, Key, CA string

	// Peers, Clients and Operators set the TLS mode of the peer, client and admin ports: "off" (plaintext only),
	// "optional" (TLS or plaintext), "tls" (TLS only) or "mutual" (TLS with a client certificate). Peers must be
	// "optional" or "mutual".
	Peers, Clients, Operators string
}

// Enabled reports whether TLS is configured.
func (t TLS) Enabled() bool { return t.Cert != "" }

// ForNode returns the settings for one node, with {id} replaced and defaults filled in.
func (t TLS) ForNode(id uint64) TLS {
	d := defaultTLS()
	t.Peers, t.Clients = cmp.Or(t.Peers, d.Peers), cmp.Or(t.Clients, d.Clients)
	t.Operators = cmp.Or(t.Operators, d.Operators)
	r := strings.NewReplacer("{id}", strconv.FormatUint(id, 10))
	t.Cert, t.Key, t.CA = r.Replace(t.Cert), r.Replace(t.Key), r.Replace(t.CA)
	return t
}

const tlsTable = "tls"

func defaultTLS() TLS { return TLS{Peers: "mutual", Clients: "tls", Operators: "mutual"} }

func (t *TLS) settings() []setting {
	return []setting{
		{"cert", pemFile(&t.Cert, "certs/node-{id}.crt")},
		{"key", pemFile(&t.Key, "certs/node-{id}.key")},
		{"ca", pemFile(&t.CA, "certs/ca.crt")},
		{"peers", choice(&t.Peers, "optional", "mutual")},
		{"clients", choice(&t.Clients, "off", "optional", "tls", "mutual")},
		{"operators", choice(&t.Operators, "off", "optional", "tls", "mutual")},
	}
}

// checkCertificates loads and checks this node's certificates, because other nodes would refuse wrong ones.
func (l *loader) checkCertificates() {
	if !l.config.TLS.Enabled() || len(l.problems) > 0 {
		return
	}
	id := l.config.Node.ID
	t := l.config.TLS.ForNode(id)
	_, err := certs.Load(certs.Files{Cert: t.Cert, Key: t.Key, CA: t.CA}, certs.NodeName(l.config.Cluster.ID, id))
	if p, ok := errors.AsType[*certs.Problem](err); ok {
		l.report(tomlfile.Child(tlsTable, p.Key), p.Reason, p.Want)
		l.problems[len(l.problems)-1].Err = p
	}
}

// pemFile is the name of a file, with {id} for the id of the node.
func pemFile(field *string, example string) value {
	return optional(text(field, `a PEM file, such as "`+example+`"`, isPath))
}
