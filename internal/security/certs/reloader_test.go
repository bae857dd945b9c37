package certs

import (
	"bytes"
	"crypto/x509/pkix"
	"log/slog"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func newTestKeeper(t *testing.T, s shelf) (*Reloader, *bytes.Buffer) {
	t.Helper()
	var log bytes.Buffer
	k, err := newKeeper(s.Files, NodeName("main", 1), slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	return k, &log
}

func TestNewCertificatesAreReadAgain(t *testing.T) {
	s := newShelf(t)
	k, log := newTestKeeper(t, s)
	before := k.Set()
	k.poll()
	s.issue(t, NodeName("main", 1))
	k.poll()
	if k.Set() != before {
		t.Error("taken at the first look: the files may be half written")
	}
	k.poll()
	if k.Set() == before {
		t.Error("not taken at the second look")
	}
	k.poll()
	if n := strings.Count(log.String(), "reloaded certificates"); n != 1 {
		t.Errorf("told %d times:\n%s", n, log)
	}
}

// docs/security.md promises two seconds.
func TestNewCertificatesAreUsedInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShelf(t)
		k, err := Open(s.Files, NodeName("main", 1), slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		defer k.Close()
		before := k.Set()
		s.issue(t, NodeName("main", 1))
		time.Sleep(2 * time.Second) // of the virtual clock
		if synctest.Wait(); k.Set() == before {
			t.Error("the previous certificates are still in use")
		}
	})
}

func TestBrokenCertificatesChangeNothing(t *testing.T) {
	s := newShelf(t)
	k, log := newTestKeeper(t, s)
	before := k.Set()
	good := s.issue(t, NodeName("main", 1))
	for _, spoil := range []func(){
		func() { write(t, s.Cert, []byte("not a certificate")) },
		func() { s.issue(t, NodeName("main", 2)) },
		func() { write(t, s.Key, nil) },
	} {
		log.Reset()
		spoil()
		for range 3 {
			k.poll()
		}
		if k.Set() != before {
			t.Fatal("taken")
		}
		if n := strings.Count(log.String(), "failed to reload certificates"); n != 1 {
			t.Errorf("told %d times:\n%s", n, log)
		}
	}
	write(t, s.Cert, good.Cert)
	write(t, s.Key, good.Key)
	k.poll()
	k.poll()
	if k.Set() == before {
		t.Error("good ones are not taken after broken ones")
	}
}

func TestTheEndIsToldInTime(t *testing.T) {
	k, log := newTestKeeper(t, newShelf(t))
	ends := k.Set().Expires()
	told := func(now time.Time) bool {
		log.Reset()
		k.warn(now)
		return log.Len() > 0
	}
	if told(ends.Add(-expirySoon - time.Hour)) {
		t.Error("too early")
	}
	for _, step := range []struct {
		before time.Duration
		want   bool
	}{{expirySoon, true}, {expirySoon - time.Hour, false}, {expirySoon - expiryPeriod, true}} {
		if got := told(ends.Add(-step.before)); got != step.want {
			t.Errorf("%v before the end: told %v, want %v", step.before, got, step.want)
		}
	}
}

// TestCertificatesOfAClockAhead has certificates that are not valid yet. They must be loaded once they are, without another
// change of the files.
func TestCertificatesOfAClockAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShelf(t)
		k, log := newTestKeeper(t, s)
		before := k.Set()
		ahead, err := template(pkix.Name{}, holderValidity)
		if err != nil {
			t.Fatal(err)
		}
		ahead.NotBefore, ahead.URIs = time.Now().Add(time.Minute), before.own.Leaf.URIs
		pair, err := sign(ahead, s.ca.cert, s.ca.key, s.ca.key)
		if err != nil {
			t.Fatal(err)
		}
		write(t, s.Cert, pair.Cert)
		write(t, s.Key, pair.Key)
		for range 3 {
			k.poll()
		}
		if n := strings.Count(log.String(), "is not valid before"); n != 1 || k.Set() != before {
			t.Errorf("told %d times before it counts:\n%s", n, log)
		}
		time.Sleep(time.Minute) // on the fake clock of synctest
		if k.poll(); k.Set() == before {
			t.Error("not taken when it counts")
		}
	})
}

// While a CA is replaced, the file has two. Only the one that has signed the node's certificate counts.
func TestTheEndOfTheCA(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShelf(t)
		old, _ := os.ReadFile(s.CA)
		time.Sleep(authorityValidity - expirySoon) // of the virtual clock
		next, pair, _ := NewAuthority("main")
		write(t, s.CA, append(pair.Cert, old...))
		for _, signer := range []*Authority{s.ca, next} {
			s.ca = signer
			s.issue(t, NodeName("main", 1))
			k, log := newTestKeeper(t, s)
			k.warn(time.Now())
			if end := k.Set().CAExpires(); !end.Equal(signer.cert.NotAfter) || strings.Contains(log.String(), "replace the CA") == (signer == next) {
				t.Errorf("the CA ends on %v, want %v; the log has %q", end, signer.cert.NotAfter, log)
			}
		}
	})
}

// Replacing a CA takes weeks, and the node's certificate may end sooner.
func TestTheEndOfTheCADoesNotHideThatOfTheNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShelf(t)
		time.Sleep(authorityValidity - expirySoon) // of the virtual clock
		s.ca.validity = 48 * time.Hour
		s.issue(t, NodeName("main", 1))
		k, log := newTestKeeper(t, s)
		k.warn(time.Now())
		if said := log.String(); !strings.Contains(said, "CA certificate expires soon") || !strings.Contains(said, "node certificate expires soon") {
			t.Errorf("the log has %q", said)
		}
	})
}
