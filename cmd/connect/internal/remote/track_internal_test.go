package remote

import (
	"crypto/tls"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"github.com/connectraft/connect/internal/security/certs"
)

func TestReloadTrustsAReplacedCA(t *testing.T) {
	dir := t.TempDir()
	c := &Cluster{Transport: Transport{certs: dir}}
	for range 2 {
		authority, ca, err := certs.NewAuthority("test")
		if err != nil {
			t.Fatal(err)
		}
		operator, operatorErr := authority.Issue(certs.OperatorName("test"), nil)
		node, nodeErr := authority.Issue(certs.NodeName("test", 1), nil)
		own, err := tls.X509KeyPair(node.Cert, node.Key)
		err = errors.Join(err, operatorErr, nodeErr, os.WriteFile(CertFile(dir, CAFile), ca.Cert, 0o600),
			os.WriteFile(CertFile(dir, OperatorFile), operator.Cert, 0o600), os.WriteFile(KeyFile(dir, OperatorFile), operator.Key, 0o600))
		if err != nil {
			t.Fatal(err)
		}
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("1")) }))
		server.TLS = &tls.Config{Certificates: []tls.Certificate{own}}
		server.StartTLS()
		t.Cleanup(server.Close)
		c.Reload()
		if err := c.Call(t.Context(), http.MethodGet, server.Listener.Addr().String(), "/", nil, new(int)); err != nil {
			t.Error(err)
		}
	}
}
