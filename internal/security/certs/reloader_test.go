package certs

import (
	"bytes"
	"crypto/x509/pkix"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/system/warnings"
)

func newTestReloader(t *testing.T, s certDir) (*Reloader, *bytes.Buffer) {
	t.Helper()
	var log bytes.Buffer
	k, err := newKeeper(s.Files, NodeName("main", 1), slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	return k, &log
}

func TestCertificatesAreReloaded(t *testing.T) {
	s := newCertDir(t)
	k, log := newTestReloader(t, s)
	before := k.Set()
	k.poll()
	s.issue(t, NodeName("main", 1))
	k.poll()
	if k.Set() != before {
		t.Error("reloaded at the first poll, when the files may be partially written")
	}
	k.poll()
	if k.Set() == before {
		t.Error("not reloaded at the second poll")
	}
	k.poll()
	if n := strings.Count(log.String(), "reloaded certificates"); n != 1 {
		t.Errorf("logged %d times, want once:\n%s", n, log)
	}
}

// New certificates must be in use within two seconds, as documented in docs/security.md.
func TestNewCertificatesAreUsedInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCertDir(t)
		k, err := Open(s.Files, NodeName("main", 1), slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		defer k.Close()
		before := k.Set()
		s.issue(t, NodeName("main", 1))
		time.Sleep(2 * time.Second) // virtual time
		if synctest.Wait(); k.Set() == before {
			t.Error("the previous certificates are still in use")
		}
	})
}

func TestInvalidCertificatesAreIgnored(t *testing.T) {
	s := newCertDir(t)
	k, log := newTestReloader(t, s)
	before := k.Set()
	good := s.issue(t, NodeName("main", 1))
	for _, corrupt := range []func(){
		func() { write(t, s.Cert, []byte("not a certificate")) },
		func() { s.issue(t, NodeName("main", 2)) },
		func() { write(t, s.Key, nil) },
	} {
		log.Reset()
		corrupt()
		for range 3 {
			k.poll()
		}
		if k.Set() != before {
			t.Fatal("invalid certificates were loaded")
		}
		if !k.HasRejectedFiles() {
			t.Error("invalid files are not reported")
		}
		if n := strings.Count(log.String(), "failed to reload certificates"); n != 1 {
			t.Errorf("logged %d times, want once:\n%s", n, log)
		}
	}
	write(t, s.Cert, good.Cert)
	write(t, s.Key, good.Key)
	k.poll()
	k.poll()
	if k.Set() == before {
		t.Error("valid certificates were not loaded after invalid ones")
	}
	if k.HasRejectedFiles() {
		t.Error("valid files are reported as rejected")
	}
}

func TestExpiryWarning(t *testing.T) {
	k, log := newTestReloader(t, newCertDir(t))
	expiry := k.Set().Expires()
	warns := func(now time.Time) bool {
		log.Reset()
		k.warn(now)
		return log.Len() > 0
	}
	if warns(expiry.Add(-expirySoon - time.Hour)) {
		t.Error("warned too early")
	}
	for _, step := range []struct {
		before time.Duration
		want   bool
	}{{expirySoon, true}, {expirySoon - time.Hour, false}, {expirySoon - expiryPeriod, true}} {
		if got := warns(expiry.Add(-step.before)); got != step.want {
			t.Errorf("%v before expiry: warned = %v, want %v", step.before, got, step.want)
		}
	}
}

// Certificates that are not valid yet must be loaded once they become valid, without another change to the files.
func TestNotYetValidCertificates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCertDir(t)
		k, log := newTestReloader(t, s)
		before := k.Set()
		ahead := template(pkix.Name{}, holderValidity)
		ahead.NotBefore, ahead.URIs = time.Now().Add(time.Minute), before.own.Leaf.URIs
		pair, err := sign(ahead, s.ca.cert, s.ca.key)
		if err != nil {
			t.Fatal(err)
		}
		write(t, s.Cert, pair.Cert)
		write(t, s.Key, pair.Key)
		for range 3 {
			k.poll()
		}
		if n := strings.Count(log.String(), "is not valid before"); n != 1 || k.Set() != before {
			t.Errorf("before NotBefore: logged %d times, want once and no reload:\n%s", n, log)
		}
		time.Sleep(time.Minute) // on the fake clock of synctest
		if k.poll(); k.Set() == before {
			t.Error("the certificate was not loaded after it became valid")
		}
	})
}

// During a CA rotation, the file has two CAs. Only the one that signed the node's certificate matters.
func TestCAExpiryWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCertDir(t)
		old, _ := os.ReadFile(s.CA)
		time.Sleep(authorityValidity - expirySoon) // virtual time
		next, pair, _ := NewAuthority("main")
		write(t, s.CA, append(pair.Cert, old...))
		for _, signer := range []*Authority{s.ca, next} {
			s.ca = signer
			s.issue(t, NodeName("main", 1))
			k, log := newTestReloader(t, s)
			k.warn(time.Now())
			if end := k.Set().CAExpires(); !end.Equal(signer.cert.NotAfter) || strings.Contains(log.String(), "replace the CA") == (signer == next) {
				t.Errorf("CAExpires() = %v, want %v; log: %q", end, signer.cert.NotAfter, log)
			}
		}
	})
}

// Replacing a CA takes weeks, and the node's certificate may expire sooner.
func TestCAExpiryDoesNotHideNodeExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCertDir(t)
		time.Sleep(authorityValidity - expirySoon) // virtual time
		s.ca.validity = 48 * time.Hour
		s.issue(t, NodeName("main", 1))
		k, log := newTestReloader(t, s)
		k.warn(time.Now())
		if logged := log.String(); !strings.Contains(logged, "CA certificate expires soon") || !strings.Contains(logged, "node certificate expires soon") {
			t.Errorf("log = %q, want both warnings", logged)
		}
	})
}

func TestExpiryWarningsOfTheStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCertDir(t)
		k, _ := newTestReloader(t, s)
		check := func(now time.Time, want ...string) {
			t.Helper()
			if got := warnings.Texts(k.Set().ExpiryWarnings(now)); !slices.EqualFunc(got, want, strings.HasPrefix) {
				t.Errorf("ExpiryWarnings(%v) = %q, want %q", now, got, want)
			}
		}
		renew := func(validity time.Duration) {
			s.ca.validity = validity
			s.issue(t, NodeName("main", 1))
			k.poll()
			k.poll()
		}

		start := k.Set().Expires().Add(-expirySoon)
		check(start.Add(-time.Second))
		check(start, "the node certificate expires on 2004-12-30.")

		time.Sleep(authorityValidity - expirySoon) // virtual time
		renew(48 * time.Hour)
		check(time.Now(), "the CA expires on 2009-12-29.", "the node certificate expires on 2009-12-01.")
		renew(holderValidity)
		check(time.Now(), "the CA expires on 2009-12-29.")
	})
}
