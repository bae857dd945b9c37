package certs

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/system/input"
)

// Files are where the certificates of a process are. All are in PEM.
type Files struct {
	Cert string // the process's certificate, and any intermediates
	Key  string
	CA   string // one or more trusted CAs
}

// Problem is what is wrong with one of the files.
type Problem struct {
	Key    string // cert, key or ca, as in [tls]
	File   string
	Reason string
	Want   string
	Err    error // why it cannot be read; nil = it can
	// WrongName says that the certificate is valid, but not for this node.
	WrongName bool
}

func (p *Problem) Error() string {
	return fmt.Sprintf("tls.%s = %q: %s; want %s", p.Key, p.File, p.Reason, p.Want)
}

// Unwrap returns the cause, if there is one.
func (p *Problem) Unwrap() error { return p.Err }

// Set is what Files held when they were read. Nothing changes it.
type Set struct {
	own    tls.Certificate
	roots  Roots
	config *tls.Config
	caEnds time.Time
}

// Load reads the certificates of a node, or of someone else when name is empty. The error is a *Problem.
func Load(files Files, name string) (*Set, error) {
	content, err := files.read()
	if err != nil {
		return nil, err
	}
	return files.parse(content, name)
}

// Roots returns the trusted CAs.
func (s *Set) Roots() Roots { return s.roots }

// Expires returns when the process's own certificate expires.
func (s *Set) Expires() time.Time { return s.own.Leaf.NotAfter }

// CAExpires returns when the process's own certificate loses its last chain to a trusted CA, because a CA in that chain
// expires. Other CAs in the file do not count: one that is being replaced may expire without harm.
func (s *Set) CAExpires() time.Time { return s.caEnds }

// Lacks reports whether the process's own certificate is from a CA of [NewAuthority] and is not valid for a host. Another CA
// may have left the host out on purpose, because clients dial other names.
func (s *Set) Lacks(host string) bool {
	return s.own.Leaf.Issuer.CommonName == authorityName && s.own.Leaf.VerifyHostname(host) != nil
}

// Cluster returns the cluster that the process's own certificate names, or "".
func (s *Set) Cluster() string {
	for _, uri := range s.own.Leaf.URIs {
		if uri.Scheme == scheme {
			return uri.Host
		}
	}
	return ""
}

// Config returns the configuration for both incoming and outgoing connections. When dialing, it verifies the other side
// against the CAs and the host name. Clone it before changing it.
func (s *Set) Config() *tls.Config { return s.config }

// content is the text of the three files.
type content struct{ cert, key, ca string }

const fileBytesMax = 1 << 20

const (
	wantCert = "a PEM file with the certificate that `connect cert` makes"
	wantKey  = "a PEM file with the private key of tls.cert"
	wantCA   = "a PEM file with the certificate of the CA"
)

func (f Files) read() (c content, err error) {
	for _, file := range []struct {
		key, path, want string
		text            *string
	}{{"cert", f.Cert, wantCert, &c.cert}, {"key", f.Key, wantKey, &c.key}, {"ca", f.CA, wantCA, &c.ca}} {
		info, err := os.Stat(file.path)
		if err == nil && info.IsDir() {
			err = errors.New("not a file but a directory, which Docker creates when a file to mount is missing")
		} else if err == nil && (!info.Mode().IsRegular() || info.Size() > fileBytesMax) {
			err = errors.New("not a file of at most 1 MiB")
		}
		var text []byte
		if err == nil {
			text, err = os.ReadFile(file.path)
		}
		if e, ok := errors.AsType[*fs.PathError](err); ok {
			err = e.Err // the problem names the file already
		}
		if err != nil {
			return content{}, &Problem{Key: file.key, File: file.path, Reason: input.WhyUnreadable(file.path, err), Want: file.want, Err: err}
		}
		*file.text = string(text)
	}
	return c, nil
}

// parse builds a Set, and rejects certificates that peers would refuse later.
func (f Files) parse(c content, name string) (*Set, error) {
	roots, err := ParseRoots([]byte(c.ca))
	if err != nil {
		return nil, &Problem{Key: "ca", File: f.CA, Reason: err.Error(), Want: wantCA}
	}
	s := &Set{roots: roots}
	chain, err := parseChain([]byte(c.cert))
	if err != nil {
		return nil, &Problem{Key: "cert", File: f.Cert, Reason: err.Error(), Want: wantCert}
	}
	if s.own, err = withKey(chain, []byte(c.key)); err != nil {
		return nil, &Problem{Key: "key", File: f.Key, Reason: err.Error(), Want: wantKey}
	}
	if reason := timeProblem(chain[0], time.Now()); reason != "" {
		return nil, &Problem{Key: "cert", File: f.Cert, Reason: reason,
			Want: "one that counts now; `connect cert --renew` makes it"}
	}
	if err := check(chain, s.roots, name, func(names []string) bool {
		return name == "" || slices.Contains(names, name)
	}); err != nil {
		reason, want, _ := strings.Cut(err.Error(), "; want ")
		signed := fmt.Sprintf("one that a CA in tls.ca has signed (this one needs %q, in tls.ca or tls.cert)", chain[len(chain)-1].Issuer)
		return nil, &Problem{Key: "cert", File: f.Cert, Reason: reason,
			Want: cmp.Or(want, signed), WrongName: verify(chain, s.roots) == nil}
	}
	s.caEnds = authorityEnd(chain, s.roots)
	s.config = &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{s.own}, RootCAs: s.roots}
	return s, nil
}

// authorityEnd returns until when the CAs vouch for a valid chain.
func authorityEnd(chain []*x509.Certificate, roots Roots) (end time.Time) {
	paths, _ := pathsToRoots(chain, roots)
	for _, path := range paths {
		first := path[len(path)-1].NotAfter
		for _, c := range path[1:] {
			if c.NotAfter.Before(first) {
				first = c.NotAfter
			}
		}
		if first.After(end) {
			end = first
		}
	}
	return end
}
