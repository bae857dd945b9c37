package certs

import (
	"crypto/x509"
	"strings"
	"testing"
)

// Repairing malformed PEM must not restore trust in a CA that the operator has disabled and that other programs skip.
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
		{"all in quotes", `"` + one + strings.TrimSpace(two) + "\"\n", true},
		{"all indented", "  " + strings.ReplaceAll(one+two, "\n", "\n  "), true},
		{"all in one line", escaped.Replace(one + two), true},
		{"spaces for newlines", strings.ReplaceAll(one+two, "\n", " "), true},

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
