package server_test

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

func TestBackupRole(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		cfg := anyPort(t)
		cfg.Access.Users = filepath.Join(t.TempDir(), "users.toml")
		setRole := func(role string) { // of "web"; "reader" has a custom role with the same name
			text := strings.Replace(testUsers["web"], `"write"`, role, 1) + testUsers["reader"] + `roles = ["backup"]`
			if err := os.WriteFile(cfg.Access.Users, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			time.Sleep(usersReloadTime) // on the virtual clock
		}
		setRole(`"write"`)
		export := statemachine.Read("export", func(*account, struct{}) (int, error) { return 7, nil })
		s := openWith(t, cfg, server.Typed(newAccount, bills, export.Requires("backup"), myRoles), server.Options{})
		awaitReady(t, s)

		connected := redisAs(t, s, "web")
		setRole(`"backup"`)
		connected.expectFlat("export\nmyroles a\ninfo", "-NOAUTH…", "-NOAUTH…", "-NOAUTH…")
		connected.expectFlat(`auth web "pass of web"`, "-NOPERM…")

		admin, typed := "http://"+s.AdminAddr().String(), "http://"+s.HTTPAddr().String()
		for _, c := range []struct {
			method, url     string
			builtIn, custom int
		}{
			{"POST", admin + "/v1/backup", 200, 403},
			{"POST", admin + "/v1/backup/log", 200, 403},
			{"GET", admin + "/v1/status", 200, 200},
			{"GET", admin + "/status", 200, 200},
			{"GET", admin + "/metrics", 403, 200},
			{"GET", admin + "/v1/members", 200, 200},
			{"GET", admin + "/debug/pprof/cmdline", 403, 403},
			{"POST", admin + "/v1/state", 403, 403},
			{"POST", admin + "/v1/drain", 403, 403},
			{"POST", typed + "/export", 403, 200},
		} {
			for user, want := range map[string]int{"web": c.builtIn, "reader": c.custom} {
				request, err := http.NewRequest(c.method, c.url, strings.NewReader("{}"))
				if err != nil {
					t.Fatal(err)
				}
				request.Header.Set("Content-Type", "application/json")
				request.SetBasicAuth(user, "pass of "+user)
				if status, body := do(t, request); status != want {
					t.Errorf("%s %s as %s: got %d, want %d: %.200q", c.method, c.url, user, status, want, body)
				}
			}
		}
	})
}
