package server

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/server/internal/metrics"
)

// Requests whose passwords wait do not take the admin port from probes, nor from those whose password is known.
func TestGuessesLeaveTheAdminPortToOthers(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "users.toml")
	text := "[[user]]\nname = \"ops\"\nrole = \"admin\"\npassword = \"env:OPS\"\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	logger := slog.New(slog.DiscardHandler)
	users, err := access.Open(file, func(string) string { return "pass" }, logger)
	if err != nil {
		t.Fatal(err)
	}
	g := &guard{users: users, logger: logger, metrics: metrics.New(nil)}
	a := adminAccess()
	for range adminGuesses {
		a.waiting <- struct{}{}
	}
	handler := g.http(a, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	for _, c := range []struct {
		path, password string
		want           int
	}{
		{"/healthz", "x", http.StatusOK}, {"/status", "x", http.StatusServiceUnavailable}, {"/status", "pass", http.StatusOK},
	} {
		request, answer := httptest.NewRequest("GET", c.path, nil), httptest.NewRecorder()
		request.SetBasicAuth("ops", c.password)
		if handler.ServeHTTP(answer, request); answer.Code != c.want {
			t.Errorf("%s with %q: %d, want %d", c.path, c.password, answer.Code, c.want)
		}
	}
}
