package s3

import (
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

// newProvider fails if the environment has no complete source of credentials. The test sends no requests.
func TestNoProviderWithoutASource(t *testing.T) {
	startFake(t)
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	for _, name := range []string{"AWS_PROFILE", "AWS_ROLE_ARN", "AWS_CONTAINER_AUTHORIZATION_TOKEN", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"} {
		t.Setenv(name, "x")
		if _, err := newProvider(region); !errors.Is(err, errNoCredentials) {
			t.Errorf("with only %s: newProvider = %v, want errNoCredentials", name, err)
		}
	}
}

// The client reloads credentials that the store rejects. Each source takes its access key from a file, which the test rewrites.
func TestCredentialsAreReloaded(t *testing.T) {
	file := filepath.Join(t.TempDir(), "secret")
	var requests atomic.Int64
	issuer := serve(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case requests.Add(1)%2 == 1:
			w.WriteHeader(http.StatusServiceUnavailable)
		case r.FormValue("RoleArn") == "role":
			fmt.Fprintf(w, `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/">
				<AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>%s</AccessKeyId><SecretAccessKey>s</SecretAccessKey>
				<Expiration>2100-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleWithWebIdentityResult>
				</AssumeRoleWithWebIdentityResponse>`, r.FormValue("WebIdentityToken"))
		default:
			fmt.Fprintf(w, `{"AccessKeyId": %q, "SecretAccessKey": "s", "Expiration": "2100-01-01T00:00:00Z"}`, r.Header.Get("Authorization"))
		}
	})
	for _, c := range []struct {
		name, prefix, rejection string
		env                     map[string]string
	}{
		{"web identity", "", "ExpiredToken",
			map[string]string{"AWS_WEB_IDENTITY_TOKEN_FILE": file, "AWS_ROLE_ARN": "role", "AWS_ENDPOINT_URL_STS": issuer}},
		{"container", "", "ExpiredToken",
			map[string]string{"AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": file, "AWS_CONTAINER_CREDENTIALS_FULL_URI": issuer}},
		{"file", "[default]\naws_secret_access_key = s\naws_access_key_id = ", "InvalidAccessKeyId",
			map[string]string{"AWS_SHARED_CREDENTIALS_FILE": file}},
	} {
		t.Run(c.name, func(t *testing.T) {
			setEnv(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
				if !strings.Contains(r.Header.Get("Authorization"), "Credential="+filepath.Base(r.URL.Path)) {
					respondError(w, http.StatusBadRequest, c.rejection)
				}
			}))
			t.Setenv("AWS_ACCESS_KEY_ID", "")
			for name, value := range c.env {
				t.Setenv(name, value)
			}
			b := newBucket(t)
			for _, key := range []string{"first", "second"} {
				must(t, os.WriteFile(file, []byte(c.prefix+key), 0o600))
				must(t, b.put(t.Context(), "s3://backups/"+key, []byte("x"), ""))
			}
		})
	}
}

func TestStoreCAIsReloaded(t *testing.T) {
	server, file := httptest.NewTLSServer(&fake{}), filepath.Join(t.TempDir(), "ca.crt")
	defer server.Close()
	setEnv(t, server.URL)
	t.Setenv("SSL_CERT_FILE", file)
	b := newBucket(t)
	must(t, os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	_, err := b.Names("s3://backups")
	must(t, err)
}
