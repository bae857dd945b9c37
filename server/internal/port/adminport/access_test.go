package adminport

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/config"
	_ "github.com/connectraft/connect/internal/test/envtest" // clears the user's settings
	"github.com/connectraft/connect/server/internal/request/auth"
	"github.com/connectraft/connect/server/internal/request/metrics"
)

// A full queue of password checks blocks neither health probes nor requests whose password needs no hashing.
func TestPasswordGuessesDoNotBlockAdminPort(t *testing.T) {
	t.Setenv("OPS", "pass")
	file := filepath.Join(t.TempDir(), "users.toml")
	text := "[[user]]\nname = \"ops\"\nrole = \"admin\"\npassword = \"env:OPS\"\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	logger := slog.New(slog.DiscardHandler)
	g, err := auth.Open(config.Access{Users: file}, nil, logger, metrics.New(nil))
	if err != nil {
		t.Fatal(err)
	}
	defer g.Close()
	a := adminRules()
	for range waitingPasswordsMax {
		a.Waiting <- struct{}{}
	}
	handler := g.HTTP(a, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	for _, c := range []struct {
		path, password string
		want           int
	}{
		{"/healthz", "x", http.StatusOK}, {"/status", "x", http.StatusServiceUnavailable}, {"/status", "pass", http.StatusOK},
	} {
		request, response := httptest.NewRequest("GET", c.path, nil), httptest.NewRecorder()
		request.SetBasicAuth("ops", c.password)
		if handler.ServeHTTP(response, request); response.Code != c.want {
			t.Errorf("%s with %q: %d, want %d", c.path, c.password, response.Code, c.want)
		}
	}
}
