package server_test

import (
	"net/http"
	"testing"

	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
)

func TestRedirectReachesOnlyOwnConnections(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		cfg, _ := openWithAuth(t, radioService)
		target := dial(t, cfg)
		target.expect("auth web \"pass of web\"\r\n", "+OK")
		target.send("client id\r\n")
		id := target.line()[1:]
		for user, want := range map[string]string{"reader": "-ERR The client ID you want redirect to does not exist", "web": "+OK", "ops": "+OK"} {
			dial(t, cfg).expect("auth "+user+" \"pass of "+user+"\"\r\nclient tracking on redirect "+id+"\r\n", "+OK", want)
		}
	})
}

func TestRedisWatchPreventsChangeOfUser(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := dialAt(t, openWithUsers(t, server.Typed(newAccount, whoami)).ClientAddr().String())
		c.expectFlat(`hello 3 auth web "pass of web"`+"\n"+`subscribe "whoami a"`, "…", "…", "…")
		c.expectFlat(`auth ops "pass of ops"`+"\n"+`hello 3 auth ops "pass of ops"`, "-ERR unsubscribe…", "-ERR unsubscribe…")
		c.expectFlat(`auth web "pass of web"`+"\nunsubscribe\n"+`auth ops "pass of ops"`, "+OK", "…", "+OK")
	})
}

func TestEventStreamsDoNotBlockBackups(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s := openWithUsers(t, server.Typed(newAccount, whoami))
		web, ops := newWebUser(t, s, nil, authorizeWeb), newWebUser(t, s, nil, authorizeOps)
		web.url = "http://" + s.AdminAddr().String()
		ops.url = web.url
		for open := 0; web.start("GET", "/v1/events", "")().StatusCode == http.StatusOK; open++ {
			if open > 100 {
				t.Fatal("event streams are not limited")
			}
		}
		if status := ops.start("POST", "/v1/backup", "{}", "Content-Type: application/json")().StatusCode; status != http.StatusOK {
			t.Errorf("the backup has status %d, want 200", status)
		}
	})
}
