package clients

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/connectraft/connect/internal/test/proctest"
)

// startWithUsers returns a cluster that requires passwords: web may write, and reader may not. The password of each is
// "pass of NAME".
func startWithUsers(t *testing.T) *proctest.Cluster {
	t.Helper()
	program, users := proctest.Build(t, "./cmd/connect"), filepath.Join(t.TempDir(), "users.toml")
	for name, role := range map[string]string{"web": "write", "reader": "read", "default": "write"} {
		add := exec.CommandContext(t.Context(), program, "user", "add", name, "--role", role, "--users", users)
		add.Stdin = strings.NewReader("pass of " + name)
		if out, err := add.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	c := proctest.New(t, proctest.Build(t, "./example/kv"), 3, fmt.Sprintf("[access]\nusers = %q\n", users))
	c.StartSteady()
	return c
}

func TestClientsWithPasswords(t *testing.T) {
	t.Parallel()
	ctx, address := t.Context(), startWithUsers(t).Nodes[1].Client
	web := redis.NewClient(withLongTimeouts(&redis.Options{Addr: address, Username: "web", Password: "pass of web"}))
	defer web.Close()
	var connections sync.WaitGroup // they authenticate concurrently, with a password that the node has not seen yet
	for i := range 50 {
		connections.Go(func() { want(t, "OK")(web.Set(ctx, fmt.Sprint("s", i), "v", 0).Result()) })
	}
	connections.Wait()
	if info, err := web.ClientInfo(ctx).Result(); err != nil || info.User != "web" {
		t.Errorf("CLIENT INFO: %+v, %v", info, err)
	}

	for _, c := range []struct{ user, password, get, set string }{
		{"", "", "NOAUTH", "NOAUTH"}, {"web", "x", "WRONGPASS", "WRONGPASS"}, {"", "pass of default", "", ""},
		{"reader", "pass of reader", "", "NOPERM User reader has no permissions to run the 'set' command"},
	} {
		db := redis.NewClient(withLongTimeouts(&redis.Options{Addr: address, Username: c.user, Password: c.password}))
		getErr, setErr := db.Get(ctx, "s1").Err(), db.Set(ctx, "s1", "w", 0).Err()
		if !hasErrorPrefix(getErr, c.get) || !hasErrorPrefix(setErr, c.set) {
			t.Errorf("as %q with %q: GET %v, SET %v", c.user, c.password, getErr, setErr)
		}
		if err := db.Close(); err != nil {
			t.Error(err)
		}
	}

	db, err := rueidis.NewClient(withLongRueidisTimeouts(rueidis.ClientOption{InitAddress: []string{address}, Username: "web",
		Password: "pass of web"}))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	want(t, "v")(db.Do(ctx, db.B().Get().Key("s2").Build()).ToString())
}

// hasErrorPrefix reports whether an error has the given prefix. An empty prefix matches only nil.
func hasErrorPrefix(err error, prefix string) bool {
	if prefix == "" || err == nil {
		return err == nil && prefix == ""
	}
	return strings.HasPrefix(err.Error(), prefix)
}
