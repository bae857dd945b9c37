package certs

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// certDir is a directory with the certificates of node 1, and the CA that has signed them.
type certDir struct {
	Files
	ca *Authority
}

func newCertDir(t *testing.T) certDir {
	t.Helper()
	dir := t.TempDir()
	s := certDir{Files: Files{Cert: filepath.Join(dir, "node.crt"), Key: filepath.Join(dir, "node.key"),
		CA: filepath.Join(dir, "ca.crt")}}
	var pair Pair
	var err error
	if s.ca, pair, err = NewAuthority("main"); err != nil {
		t.Fatal(err)
	}
	write(t, s.CA, pair.Cert)
	s.issue(t, NodeName("main", 1))
	return s
}

func write(t *testing.T, file string, text []byte) {
	t.Helper()
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
}

// issue replaces the certificate and its key.
func (s certDir) issue(t *testing.T, name string) Pair {
	t.Helper()
	pair, err := s.ca.Issue(name, nil)
	if err != nil {
		t.Fatal(err)
	}
	write(t, s.Cert, pair.Cert)
	write(t, s.Key, pair.Key)
	return pair
}

func TestLoadErrorsNameTheFile(t *testing.T) {
	for _, test := range []struct {
		name, key, reason string
		corrupt           func(t *testing.T, s certDir)
	}{
		{"no certificate", "cert", syscall.ENOENT.Error(), func(t *testing.T, s certDir) { _ = os.Remove(s.Cert) }},
		{"no key", "key", syscall.ENOENT.Error(), func(t *testing.T, s certDir) { _ = os.Remove(s.Key) }},
		{"a directory", "ca", "is a directory (Docker", func(t *testing.T, s certDir) {
			_ = os.Remove(s.CA)
			_ = os.Mkdir(s.CA, 0o700)
		}},
		{"an empty CA", "ca", "no certificate found", func(t *testing.T, s certDir) { write(t, s.CA, nil) }},
		{"a key as the certificate", "cert", "no certificate found", func(t *testing.T, s certDir) {
			write(t, s.Cert, s.issue(t, NodeName("main", 1)).Key)
		}},
		{"mismatched key", "key", "does not match", func(t *testing.T, s certDir) {
			before, _ := os.ReadFile(s.Key)
			s.issue(t, NodeName("main", 1))
			write(t, s.Key, before)
		}},
		{"wrong node", "cert", "is for connect://main/node/2", func(t *testing.T, s certDir) {
			s.issue(t, NodeName("main", 2))
		}},
		{"wrong CA", "cert", "not signed by a CA", func(t *testing.T, s certDir) {
			_, pair, _ := NewAuthority("main")
			write(t, s.CA, pair.Cert)
		}},
		{"expired", "cert", "expired on", func(t *testing.T, s certDir) {
			s.ca.validity = -time.Minute
			s.issue(t, NodeName("main", 1))
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := newCertDir(t)
			if _, err := Load(s.Files, NodeName("main", 1)); err != nil {
				t.Fatalf("Load of valid files: %v", err)
			}
			test.corrupt(t, s)
			_, err := Load(s.Files, NodeName("main", 1))
			p, ok := errors.AsType[*Problem](err)
			if !ok || p.Key != test.key || !strings.Contains(p.Reason, test.reason) || p.Want == "" {
				t.Errorf("Load = %v, want a Problem for %s containing %q", err, test.key, test.reason)
			}
		})
	}
}
