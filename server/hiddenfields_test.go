package server_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

type signup struct {
	Name    string
	IsAdmin bool `json:"-"`
}

// harmlessArgs has hidden fields that are no secret, or that the node overwrites.
type harmlessArgs struct {
	User string `json:"-" connect:"user"`
	Note string `json:"-" connect:"plain"`
}

var (
	signUp = statemachine.Write("signup", func(_ *account, _ statemachine.Meta, s signup) (string, error) {
		return s.Name, nil
	})
	lastSignup = statemachine.Read("lastsignup", func(*account, struct{}) (signup, error) {
		return signup{"ann", true}, nil
	})
	harmless = statemachine.Read("harmless", func(_ *account, a harmlessArgs) (string, error) {
		return a.User + a.Note, nil
	})
)

func TestTenantCannotReachHiddenFields(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		cfg := anyPort(t)
		cfg.Access.Users = filepath.Join(t.TempDir(), "users.toml")
		setRole := func(role string) {
			text := strings.Replace(testUsers["web"], "write", role, 1)
			if err := os.WriteFile(cfg.Access.Users, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			time.Sleep(usersReloadTime) // in virtual time
		}
		setRole("write")
		s := openWith(t, cfg, server.Typed(newAccount, signUp, lastSignup, harmless), server.Options{})
		c, redis, subscriber := clientAs(t, s, "web"), redisAs(t, s, "web"), redisAs(t, s, "web")

		// Other roles keep the fields, but a watch does not outlast its role.
		watch := startConsumer(t, lastSignup.Watch(t.Context(), c, struct{}{}))
		watch.expect(signup{"ann", true}, nil)
		subscriber.expectFlat("subscribe lastsignup", "…", "…")
		setRole("tenant")
		watch.expectLast(client.ErrRefused)
		subscriber.expectFlat("", failureMessage("lastsignup", "NOAUTH"))

		redis.expectFlat("signup eve true\nlastsignup\nsubscribe lastsignup", "-NOPERM…", "-NOPERM…", "-NOPERM…")
		redis.expectFlat("multi\nsignup eve true\nexec", "+OK", "-NOPERM…", "-EXECABORT…")
		_, writeErr := signUp.Call(t.Context(), c, signup{"eve", true})
		_, readErr := lastSignup.Call(t.Context(), c, struct{}{})
		for _, err := range []error{writeErr, readErr} {
			if err == nil || !strings.Contains(err.Error(), "NOPERM") {
				t.Errorf("got %v, want NOPERM", err)
			}
		}

		if got, err := harmless.Call(t.Context(), c, harmlessArgs{Note: "!"}); got != "web!" || err != nil {
			t.Errorf("got %q, %v, want web!", got, err)
		}
		web := newWebUser(t, s, nil, authorizeWeb)
		web.start("POST", "/signup", `{"name":"eve"}`)().expect(200, `"eve"`)
		web.start("GET", "/lastsignup", "")().expect(200, `{"name":"ann"}`)
	})
}
