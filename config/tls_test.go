package config_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/security/certs"
)

// Load validates the files named in [tls] for a node, but not for a command that only queries a node.
func TestCertificatesAreChecked(t *testing.T) {
	const dir = "." // errors abbreviate a long value, such as a temporary directory of macOS
	t.Chdir(t.TempDir())
	write := func(name string, text []byte) {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	ca, pair, err := certs.NewAuthority("test")
	if err != nil {
		t.Fatal(err)
	}
	write("ca.crt", pair.Cert)
	if pair, err = ca.Issue(certs.NodeName("test", 1), nil); err != nil {
		t.Fatal(err)
	}
	write("1.crt", pair.Cert)
	write("1.key", pair.Key)
	write("2.crt", pair.Cert) // node 1's certificate
	write("2.key", pair.Key)
	path := filepath.Join(dir, "cluster.toml")
	text := valid + second + "[tls]\ncert = \"DIR/{id}.crt\"\nkey = \"DIR/{id}.key\"\nca = \"DIR/ca.crt\"\n"
	write("cluster.toml", []byte(strings.ReplaceAll(text, "DIR", dir)))

	c, err := config.Load(path, config.Overrides{})
	if err != nil {
		t.Fatal(err)
	}
	if again := parse(t, c.String(), config.Overrides{}); again.TLS != c.TLS || c.TLS.Clients != "tls" {
		t.Errorf("TLS after a round trip = %+v, want %+v", again.TLS, c.TLS)
	}
	want := path + `:17: tls.cert = "` + dir + `/{id}.crt": the certificate is for connect://test/node/1; ` +
		`want connect://test/node/2`
	if _, err := config.Load(path, config.Overrides{ID: "2"}); err == nil || err.Error() != want {
		t.Errorf("got  %v\nwant %s", err, want)
	}
	if _, err := config.Load(path, config.Overrides{ID: "2", NoNode: true}); err != nil {
		t.Errorf("Load with NoNode = %v, want no node certificate to be required", err)
	}
}
