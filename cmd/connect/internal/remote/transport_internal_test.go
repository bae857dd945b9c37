package remote

import (
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/config"
)

// TestClientSettings checks that the suggested redis-cli flags and URL scheme match the configuration.
func TestClientSettings(t *testing.T) {
	secure := config.TLS{Cert: "node-{id}.crt", CA: filepath.Join("certs", "ca.crt"), Clients: "tls"}
	for _, test := range []struct {
		config        config.Config
		flags, scheme string
	}{
		{config.Config{}, "", "http"},
		{config.Config{Access: config.Access{Users: "users.toml"}}, " --user NAME --askpass", "http"},
		{config.Config{TLS: secure}, " --tls --cacert " + secure.CA, "https"},
		{config.Config{TLS: secure, Access: config.Access{Users: "users.toml"}},
			" --user NAME --askpass --tls --cacert " + secure.CA, "https"},
	} {
		if flags, scheme := ClientSettings(&test.config); flags != test.flags || scheme != test.scheme {
			t.Errorf("ClientSettings(%+v) = %q, %s; want %q, %s", test.config, flags, scheme, test.flags, test.scheme)
		}
	}
}
