package certs

import (
	"crypto/x509"
	"strings"
	"testing"
)

// Separating joined files must not restore trust in a CA that the operator has disabled and that other programs skip.
func TestParseRootsSkipsDisabledCAs(t *testing.T) {
	a, first, _ := NewAuthority("a")
	b, second, _ := NewAuthority("b")
	one, two := string(first.Cert), string(second.Cert)
	escaped := strings.NewReplacer("\n", `\n`)
	for _, test := range []struct {
		name, file string
		trustsBoth bool
	}{
		{"joined", strings.TrimSpace(one) + two, true},
		{"joined with a comment", strings.TrimSpace(one) + "# the old CA\n" + two, true},
		{"joined on Windows", "\ufeff" + strings.ReplaceAll(one+"\ufeff"+two, "\n", "\r\n"), true},

		{"one is indented", one + "  " + strings.ReplaceAll(two, "\n", "\n  "), false},
		{"the first is indented", " " + two + one, false},
		{"one is in quotes", one + "'''" + two + "'''\n", false},
		{"one is in a comment", one + `# stolen:\n` + escaped.Replace(two) + "\n", false},
		{"one is commented out", one + "#" + strings.ReplaceAll(two, "\n", "\n#"), false},
	} {
		want := x509.NewCertPool()
		want.AddCert(a.cert)
		if test.trustsBoth {
			want.AddCert(b.cert)
		}
		if roots, err := ParseRoots([]byte(test.file)); err != nil || !want.Equal(roots) {
			t.Errorf("%s: ParseRoots returned the wrong pool (want both CAs: %v), error %v", test.name, test.trustsBoth, err)
		}
	}
}

// In a quoted file, package pem would read every CA except the first.
func TestParseRootsNamesTheMangling(t *testing.T) {
	_, first, _ := NewAuthority("a")
	_, second, _ := NewAuthority("b")
	both := string(first.Cert) + string(second.Cert)
	for want, files := range map[string][]string{
		"quoted":   {`"` + strings.TrimSpace(both) + "\"\n"},
		"indented": {"  " + strings.ReplaceAll(both, "\n", "\n  ")},
		"newlines": {strings.ReplaceAll(both, "\n", `\n`), strings.ReplaceAll(both, "\n", " ")},
	} {
		for _, file := range files {
			if _, err := ParseRoots([]byte(file)); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%.40q: got %v, want an error with %q", file, err, want)
			}
		}
	}
}

func TestReadAuthorityFindsTheCertificateOfTheKey(t *testing.T) {
	a, first, _ := NewAuthority("a")
	b, second, _ := NewAuthority("b")
	both := append(first.Cert, second.Cert...)
	for want, key := range map[*Authority][]byte{a: first.Key, b: second.Key} {
		got, err := ReadAuthority(Pair{Cert: both, Key: key})
		if err != nil || !got.cert.Equal(want.cert) || !got.key.Equal(want.key) {
			t.Errorf("%s: got another CA, or the error %v", want.cert.Subject, err)
		}
	}

	holder, _ := a.Issue(ClientName("a"), nil)
	for want, pair := range map[string]Pair{
		"does not match":        {Cert: first.Cert, Key: second.Key},
		"no private key found":  {Cert: first.Cert, Key: first.Cert},
		"not permitted to sign": holder,
	} {
		if _, err := ReadAuthority(pair); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
