package server_test

import (
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/internal/test/nettest"
)

// The user ops is modified while it has streams open on all ports. The test runs in virtual time.
func TestOpenStreamsEndWhenAccessIsRevoked(t *testing.T) {
	t.Parallel()
	for _, change := range []struct {
		name, users      string
		reads, isAnAdmin bool
	}{
		{"another user is added", testUsers["ops"] + testUsers["web"], true, true},
		{"its role is lowered", strings.Replace(testUsers["ops"], `"admin"`, `"read"`, 1), true, false},
		{"its password is changed", strings.Replace(testUsers["web"], `"web"`, `"ops"`, 1), false, false},
		{"it is removed", testUsers["web"], false, false},
	} {
		t.Run(change.name, func(t *testing.T) {
			t.Parallel()
			nettest.Virtual(t, func(t *testing.T) {
				path := filepath.Join(t.TempDir(), "users.toml")
				writeUsers(t, path, "ops")
				b, s := openBoard(t, func(c *config.Config) { c.Access.Users = path })
				for i := range 4 { // so that the connection cannot buffer the backup
					b.set(t, s, fmt.Sprint(i), strings.Repeat("x", memnet.BufferBytes/2))
				}
				web := newWebUser(t, s, nil, "Authorization: Basic "+base64.StdEncoding.EncodeToString([]byte("ops:pass of ops")))
				operator := web
				operator.url = "http://" + s.AdminAddr().String()

				overHTTP := web.get(acceptEvents)
				overHTTP.expectResult(blankJSON)
				overRESP := dialAt(t, s.ClientAddr().String())
				overRESP.expectFlat(`auth ops "pass of ops"`, "+OK")
				overRESP.subscribeToBlank("a")
				c := openClientWith(t, client.Options{Addresses: []string{s.ClientAddr().String()}, User: "ops", Password: "pass of ops"})
				inGo := startConsumer(t, b.note.Watch(t.Context(), c, "a"))
				inGo.expect("", errBlank)
				saved := operator.start("POST", "/v1/backup", "{}", "Content-Type: application/json")()
				events := operator.start("GET", "/v1/events", "")()
				eventsEnded := make(chan struct{})
				go func() {
					defer close(eventsEnded)
					_, _ = io.Copy(io.Discard, events.lines)
				}()
				settle()

				if err := os.WriteFile(path, []byte(change.users), 0o600); err != nil {
					t.Fatal(err)
				}
				time.Sleep(usersReloadTime)
				b.set(t, s, "a", "one")
				if change.reads {
					overHTTP.expectResult(`"one"`)
					inGo.expect("one", nil)
					expectSubscribers(t, s, 3)
				} else {
					overHTTP.expectEnd("NOAUTH")
					overRESP.expectFlat("", failureMessage("note a", "NOAUTH"))
					inGo.expectLast(client.ErrRefused)
				}
				if _, err := backup.Verify(saved.lines, nil); (err == nil) != change.isAnAdmin {
					t.Errorf("unexpected result of backup.Verify: %v", err)
				}
				select {
				case <-eventsEnded:
					if change.reads {
						t.Error("the event stream ended, want it open")
					}
				case <-time.After(time.Second):
					if !change.reads {
						t.Error("the event stream is open, want it closed")
					}
				}
			})
		})
	}
}

func TestRemovingUserEndsMembershipChangeAndProfile(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "users.toml")
		writeUsers(t, path, "ops")
		_, s := openBoard(t, func(c *config.Config) { c.Access.Users = path })
		operator := newWebUser(t, s, nil, "Authorization: Basic "+base64.StdEncoding.EncodeToString([]byte("ops:pass of ops")))
		operator.url = "http://" + s.AdminAddr().String()
		const absent = `{"add": [{"id": 2, "peer": "127.0.0.1:1", "client": "127.0.0.1:2", "admin": "127.0.0.1:3"}]}`
		change := operator.start("POST", "/v1/members", absent, "Content-Type: application/json")()
		profile := operator.start("GET", "/debug/pprof/mutex?seconds=60", "")
		settle()

		writeUsers(t, path, "web")
		removed := time.Now()
		defer time.AfterFunc(time.Minute, func() { _ = change.Body.Close() }).Stop()
		lines, _ := io.ReadAll(change.lines)
		if change.StatusCode != http.StatusOK || !strings.Contains(string(lines), "progress") || strings.Contains(string(lines), `"error"`) {
			t.Errorf("membership change: status %d, output %s; want progress without an error", change.StatusCode, lines)
		}
		if status, took := profile().StatusCode, time.Since(removed); status == http.StatusOK || took > usersReloadTime {
			t.Errorf("the requests ended after %v with profile status %d, want a prompt failure", took, status)
		}
	})
}

func TestBlockedWriteFailsWhenRoleIsLowered(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		service, _ := pilesService(true)
		cfg, path := openWithAuth(t, service)
		c := dial(t, cfg)
		c.expect("auth web \"pass of web\"\r\ntake 0 a\r\n", "+OK")
		settle()
		if err := os.WriteFile(path, []byte(strings.Replace(testUsers["web"], `"write"`, `"read"`, 1)), 0o600); err != nil {
			t.Fatal(err)
		}
		expectPrefix(t, c, "-NOPERM")
	})
}
