package access

import (
	"log/slog"
	"strings"
	"testing"
)

func TestFingerprintCoversTheParsedUsers(t *testing.T) {
	token := HashToken(NewToken())
	web := entry("web", Write, "secret")
	ops := "[[user]]\nname = \"ops\"\nrole = \"admin\"\nroles = [\"audit\", \"billing\"]\ntoken = \"" + token + "\"\n"
	w := open(t, web+ops)
	original := w.Fingerprint()

	for name, test := range map[string]struct {
		text    string
		isEqual bool
	}{
		"a comment and other line ends": {strings.ReplaceAll("# users\n"+web+ops, "\n", "\r\n"), true},
		"another order of users":        {ops + web, true},
		"another order of roles":        {web + strings.Replace(ops, `"audit", "billing"`, `"billing", "audit"`, 1), true},
		"a removed user":                {web, false},
		"another name":                  {web + strings.Replace(ops, `"ops"`, `"ann"`, 1), false},
		"another role":                  {web + strings.Replace(ops, "admin", "read", 1), false},
		"another custom role":           {web + strings.Replace(ops, "audit", "sales", 1), false},
		"another password":              {entry("web", Write, "changed") + ops, false},
		"another token":                 {web + strings.Replace(ops, token, HashToken(NewToken()), 1), false},
	} {
		w.change(test.text)
		if w.IsStale() || (w.Fingerprint() == original) != test.isEqual {
			t.Errorf("%s: fingerprint %x after %x, want equal = %t; log: %s", name, w.Fingerprint(), original, test.isEqual, w.log)
		}
	}
}

func TestFingerprintIsIndependentOfSecretsInTheEnvironment(t *testing.T) {
	w := open(t, "[[user]]\nname = \"ops\"\nrole = \"admin\"\npassword = \"env:WEB\"\ntoken = \"env:OPS\"\n")
	other, err := Open(w.path, func(string) string { return "quite another secret" }, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if w.Fingerprint() != other.Fingerprint() {
		t.Errorf("the fingerprints %x and %x depend on the secrets", w.Fingerprint(), other.Fingerprint())
	}
}
