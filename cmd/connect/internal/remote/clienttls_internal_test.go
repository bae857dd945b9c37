package remote

import (
	"os"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/security/certs"
	_ "github.com/connectraft/connect/internal/test/envtest" // clears the user's settings
)

func TestClientTLSLimitsFileSize(t *testing.T) {
	_, pair, err := certs.NewAuthority("main")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	files := map[string][]byte{
		CertFile(dir, CAFile): pair.Cert, CertFile(dir, ClientFile): pair.Cert, KeyFile(dir, ClientFile): pair.Key,
	}

	for large := range files {
		for path, text := range files {
			if err := os.WriteFile(path, text, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if err := os.Truncate(large, 1<<20+1); err != nil {
			t.Fatal(err)
		}

		_, err := (&Cluster{clientCerts: dir}).ClientTLS()
		if err == nil || !strings.Contains(err.Error(), large) || !strings.Contains(err.Error(), "1 MiB") {
			t.Errorf("ClientTLS = %v, want an error with %s and the limit", err, large)
		}
	}
}
