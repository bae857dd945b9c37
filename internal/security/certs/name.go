package certs

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/system/errcode"
)

// A URI among the subject alternative names identifies the holder of a certificate:
//
//	connect://CLUSTER/node/ID     may connect to peers as that node, and use admin ports
//	connect://CLUSTER/operator    may use admin ports
//	connect://CLUSTER/client      may do what any client may
//
// Only clients check the host names in a certificate. Nodes ignore them, because a node's address may change while its
// id does not.
const scheme = "connect"

// NodeName is the name of a node.
func NodeName(cluster string, id uint64) string {
	return nameOf(cluster, "/node/"+strconv.FormatUint(id, 10))
}

// OperatorName is the name of an operator, who may use the admin ports of a cluster.
func OperatorName(cluster string) string { return nameOf(cluster, "/operator") }

// ClientName is the name of a client.
func ClientName(cluster string) string { return nameOf(cluster, "/client") }

func nameOf(cluster, path string) string {
	return (&url.URL{Scheme: scheme, Host: cluster, Path: path}).String()
}

// ClusterOf returns the cluster that a PEM certificate file names, or "" if it names none or is invalid.
func ClusterOf(file []byte) string {
	chain, err := parseChain(file)
	if err != nil {
		return ""
	}
	return firstCluster(chain...)
}

// firstCluster returns the cluster of the first connect:// URI in chain, or "".
func firstCluster(chain ...*x509.Certificate) string {
	for _, c := range chain {
		for _, uri := range c.URIs {
			if uri.Scheme == scheme {
				return uri.Host
			}
		}
	}
	return ""
}

// names returns the connect:// URIs of a certificate.
func names(c *x509.Certificate) []string {
	var found []string
	for _, uri := range c.URIs {
		if uri.Scheme == scheme {
			found = append(found, uri.String())
		}
	}
	return found
}

// Roots are the trusted CAs.
type Roots = *x509.CertPool

// CheckNode returns nil if a chain of certificates, as presented on a connection, is that of a node.
func CheckNode(chain []*x509.Certificate, roots Roots, cluster string, id uint64) error {
	want := NodeName(cluster, id)
	return check(chain, roots, want, func(names []string) bool { return slices.Contains(names, want) })
}

// CheckAnyNode returns nil if a chain is that of a node of a cluster.
func CheckAnyNode(chain []*x509.Certificate, roots Roots, cluster string) error {
	return check(chain, roots, nameOf(cluster, "/node/…"), func(names []string) bool { return hasNode(names, cluster) })
}

func hasNode(names []string, cluster string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, nameOf(cluster, "/node/")) })
}

// CheckOperator returns nil if a chain is that of an operator or of a node.
func CheckOperator(chain []*x509.Certificate, roots Roots, cluster string) error {
	return check(chain, roots, OperatorName(cluster), func(names []string) bool {
		return slices.Contains(names, OperatorName(cluster)) || hasNode(names, cluster)
	})
}

// CheckClient returns nil if a chain is that of a client. Anyone with a certificate of the CA is one, unless it is for
// another cluster.
func CheckClient(chain []*x509.Certificate, roots Roots, cluster string) error {
	return check(chain, roots, ClientName(cluster), func(names []string) bool {
		return len(names) == 0 || slices.ContainsFunc(names, func(name string) bool {
			return strings.HasPrefix(name, nameOf(cluster, "/"))
		})
	})
}

func check(chain []*x509.Certificate, roots Roots, want string, isNamed func([]string) bool) error {
	if len(chain) == 0 {
		return fmt.Errorf("no certificate provided; want a certificate with the URI %s", want)
	}
	if err := verify(chain, roots); err != nil {
		return err
	}
	found := names(chain[0])
	switch {
	case isNamed(found):
		return nil
	case len(found) == 0:
		return fmt.Errorf("the certificate has no URI that starts with %s://; want %s", scheme, want)
	}
	return fmt.Errorf("the certificate is for %s; want %s", strings.Join(found, " and "), want)
}

// pathsToRoots checks signatures and times. What a certificate may be used for is said by its names.
func pathsToRoots(chain []*x509.Certificate, roots Roots) ([][]*x509.Certificate, error) {
	between := x509.NewCertPool()
	for _, c := range chain[1:] {
		between.AddCert(c)
	}
	return chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: between,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
}

// verify says why a chain has no path to a trusted CA.
func verify(chain []*x509.Certificate, roots Roots) error {
	_, err := pathsToRoots(chain, roots)
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return errcode.UntrustedCA.Errorf(errcode.UntrustedCAText)
	}
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired {
		return cmp.Or(checkValidity(chain[0], time.Now()), errcode.CAExpired.Errorf("a CA of the certificate has expired"))
	}
	if err != nil {
		return fmt.Errorf("the certificate is not valid: %w", err)
	}
	return nil
}

// checkValidity returns an error if now is outside the certificate's validity period.
func checkValidity(c *x509.Certificate, now time.Time) error {
	switch {
	case now.After(c.NotAfter):
		return errcode.CertExpired.Errorf("the certificate expired on %s", c.NotAfter.UTC().Format(time.RFC3339))
	case now.Before(c.NotBefore):
		return errcode.CertNotYetValid.Errorf("the certificate is not valid before %s", c.NotBefore.UTC().Format(time.RFC3339))
	}
	return nil
}
