package internal_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/config"
	_ "github.com/connectraft/connect/internal/test/envtest" // clears the user's settings
	"github.com/connectraft/connect/server/internal/request/auth"
)

// release012Users has each kind of secret. No password or token is known for its hashes. Its fingerprint starts with
// a zero, which pins the padding.
const release012Users = `
[[user]]
name = "web"
role = "write"
password = "$pbkdf2-sha256$i=600000$c2FsdHNhbHRzYWx0c2FsdA$aGFzaGhhc2hoYXNoaGFzaGhhc2hoYXNoaGFzaGhhc2g"

[[user]]
name = "ops"
role = "admin"
roles = ["billing", "audit"]
token = "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"

[[user]]
name = "report3"
role = "read"
password = "env:REPORT_PASSWORD"
`

// The literals are the fingerprints of release 0.12. Never change them: connect status would warn during an upgrade that
// the members have different users.
func TestRelease012UsersFingerprint(t *testing.T) {
	t.Setenv("REPORT_PASSWORD", "not part of the fingerprint")
	file := filepath.Join(t.TempDir(), "users.toml")
	if err := os.WriteFile(file, []byte(release012Users), 0o600); err != nil {
		t.Fatal(err)
	}

	for users, want := range map[string]string{file: "06ad3f2a", "": "none"} {
		authorizer, err := auth.Open(config.Access{Users: users}, nil, slog.New(slog.DiscardHandler), nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := authorizer.UsersFingerprint(); got != want {
			t.Errorf("the fingerprint of %q is %q, want %q", users, got, want)
		}
		authorizer.Close()
	}
}
