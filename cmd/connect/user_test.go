package main_test

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/proctest"
)

// inDir runs the program in a directory, with a standard input and an environment.
func inDir(t *testing.T, dir, stdin string, environ []string, args ...string) result {
	t.Helper()
	var stdout, stderr bytes.Buffer
	cmd := exec.Command(proctest.Self(t), args...)
	cmd.Dir, cmd.Stdin, cmd.Stdout, cmd.Stderr = dir, strings.NewReader(stdin), &stdout, &stderr
	cmd.Env = append(os.Environ(), environ...)
	return result{proctest.ExitCode(cmd.Run()), stdout.String(), stderr.String()}
}

func TestUsers(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	dir := t.TempDir()
	for _, step := range []struct {
		args, stdin    string
		code           int
		stdout, stderr string // expected substrings
	}{
		{"user list", "", 1, "", "users.toml has no users"},
		{"user add web", "hunter2", 2, "", "--role"},
		{"user add web --role writer", "hunter2", 2, "", `--role "writer": want read, write, admin, tenant or backup`},
		{"user add w:b --role write", "hunter2", 2, "", "1 to 64 characters"},
		{"user add web --role write", "\n", 1, "", "the password is empty"},
		{"user add web --role write", "${PASSWORD}\n", 1, "", "unexpanded variable"},
		{"user add web --role write", "hunter2\n", 0, "web has the role write\n", "every member needs"},
		{"user add web --role write", "hunter2\n", 1, "", "use connect user set"},
		{"user add ops --role admin --token-file token", "", 0, "ops has the role admin\n", ""},
		{"user set ops --role read --token-file token", "", 1, "", "already exists"},
		{"user set ops", "", 2, "", "at least one"},
		{"user set none --role read", "", 1, "", "no such user: none"},
		{"user set ops --password", "hunter2", 0, "ops has the role admin\n", ""},
		{"user set web --role read", "", 0, "web has the role read\n", "every member needs"},
		{"user list", "", 0, "NAME  ROLE   PASSWORD  TOKEN\nops   admin  yes       yes\nweb   read   yes       -\n", ""},
		{"user list --json", "", 0, `{"name":"ops","role":"admin","password":true,"token":true}` + "\n", ""},
		{"user set web --roles admin", "", 2, "", `--roles: role "admin": want`},
		{"user set web --roles billing,audit", "", 0, "", ""},
		{"user set web --role tenant", "", 0, "", ""},
		{"user list", "", 0, "tenant,billing,audit ", ""},
		{"user set web --roles=", "", 0, "", ""},
		{"user list", "", 0, "tenant ", ""},
		{"user remove web", "", 0, "", "every member needs"},
		{"user remove web", "", 1, "", "no such user: web"},
	} {
		r := inDir(t, dir, step.stdin, nil, strings.Fields(step.args)...)
		if r.code != step.code || !strings.Contains(r.stdout, step.stdout) || !strings.Contains(r.stderr, step.stderr) {
			t.Errorf("%s: %+v, want %+v", step.args, r, step)
		}
		if strings.Contains(r.stdout+r.stderr, "hunter2") {
			t.Errorf("%s prints the password: %+v", step.args, r)
		}
	}
	for _, name := range []string{"users.toml", "token"} {
		if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("Stat(%s) = %v, %v; want mode 0600", name, info, err)
		}
	}
}

// The command line reads its token from a file or from the environment.
func TestTokens(t *testing.T) {
	t.Parallel()
	f := newFake(t, 1, 1)
	guard := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer secret" {
			w.Header().Set("WWW-Authenticate", `Bearer realm="Connect"`)
			w.WriteHeader(http.StatusUnauthorized)
			_, _ = w.Write([]byte(`{"error": {"kind": "denied", "outcome": "not done", "message": "NOAUTH."}}`))
			return
		}
		f.nodes[1].ServeHTTP(w, r)
	}))
	t.Cleanup(guard.Close)
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "token"), []byte("secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	list := []string{"member", "list", "--timeout", "1m", "--admin", strings.TrimPrefix(guard.URL, "http://")}
	for _, c := range []struct {
		environ []string
		args    []string
		code    int
		stderr  string
	}{
		{nil, append(list, "--token-file", "token"), 0, ""},
		{[]string{"CONNECT_TOKEN=secret"}, list, 0, ""},
		{[]string{"CONNECT_TOKEN_FILE=token"}, list, 0, ""},
		{nil, append(list, "--token-file", "none"), 2, syscall.ENOENT.Error()},
	} {
		if r := inDir(t, dir, "", c.environ, c.args...); r.code != c.code || !strings.Contains(r.stderr, c.stderr) {
			t.Errorf("%q %q: %+v", c.environ, c.args, r)
		}
	}
	status := []string{"status", "--admin", strings.TrimPrefix(guard.URL, "http://")}
	if r := inDir(t, dir, "", nil, status...); r.code != 1 || !strings.Contains(r.stdout, "--token-file") ||
		!strings.Contains(r.stderr, "the members require authentication") || strings.Contains(r.stderr, "replace") {
		t.Errorf("without a token: %+v", r)
	}
}

// An empty flag value, as from an unset shell variable, must not report success while leaving the user unchanged.
func TestUserSetRejectsEmptyValues(t *testing.T) {
	t.Parallel()
	users := filepath.Join(t.TempDir(), "users.toml")
	expect(t, 0, "user", "add", "ann", "--role", "admin", "--users", users, "--token-file", users+".token")
	for _, flag := range []string{"--role", "--token-file"} {
		if r := expect(t, 2, "user", "set", "ann", "--users", users, flag, ""); !strings.Contains(r.stderr, flag) {
			t.Errorf("empty %s: stderr = %q", flag, r.stderr)
		}
	}
}

// connect events must exit when it can no longer receive events.
func TestEventsExitsWhenUserIsRemoved(t *testing.T) {
	t.Parallel()
	f, broken := newFake(t, 1), httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(broken.Close)
	var removed atomic.Bool
	guard := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case removed.Load():
			http.Error(w, `{"error": {"kind": "denied", "outcome": "not done", "message": "WRONGPASS."}}`, http.StatusUnauthorized)
		case r.URL.Path == "/v1/events":
			removed.Store(true)
		default:
			f.nodes[1].ServeHTTP(w, r)
		}
	}))
	t.Cleanup(guard.Close)
	members := guard.Listener.Addr().String() + "," + broken.Listener.Addr().String()
	if r := expect(t, 1, "events", "--admin", members); !strings.Contains(r.stderr, "no longer accept the token") {
		t.Errorf("stderr = %q", r.stderr)
	}
}

// When a user is removed, the member aborts that user's request and rejects the retry. The change may still have been applied.
func TestUserRemovedDuringChangeGivesUnknownOutcome(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	var removed atomic.Bool
	f.disturb(func(string) *admin.Error {
		if removed.Load() {
			return &admin.Error{Kind: admin.KindDenied, Outcome: admin.NotDone, Message: "WRONGPASS."}
		}
		return nil
	}, func(string) (cut, done bool) { return !removed.Swap(true), false })
	if r := expect(t, 3, "member", "remove", "3", "--admin", f.address(1)); !strings.Contains(r.stderr, "with a valid token") {
		t.Errorf("stderr = %q", r.stderr)
	}
}
