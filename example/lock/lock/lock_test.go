package lock_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/example/lock/lock"
	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/operate/restore"
	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

// All clusters in this file use a virtual clock.

func service() server.Service { return server.Typed(lock.New, lock.Lease, lock.Acquire, lock.Holder) }

func draw(r *rand.Rand) (statemachine.Request, error) {
	a := lock.AcquireArgs{Name: string(rune('a' + r.IntN(5))), Owner: string(rune('x' + r.IntN(3)))}
	grant, _ := smtest.Earlier(r, lock.Acquire)
	switch lease := (statemachine.LeaseArgs[string]{Key: grant.Key, Token: grant.Token}); r.IntN(4) {
	case 0:
		return lock.Lease.Renew.With(lease)
	case 1:
		return lock.Lease.Release.With(lease)
	case 2:
		return lock.Holder.With(a.Name)
	}
	return lock.Acquire.With(a)
}

func TestState(t *testing.T) {
	t.Setenv("CONNECT_ADVICE", "fail")
	smtest.Pedantic(t)
	smtest.Declare(t, lock.Lease)
	smtest.Check(t, lock.New, draw)
}

// hold takes a lock until the test ends.
func hold(t *testing.T, c statemachine.Caller, name string) (held context.Context, token uint64, release func() error) {
	t.Helper()
	held, grant, release, err := lock.Lease.Hold(t.Context(), c, lock.Acquire, lock.AcquireArgs{Name: name, Owner: "ann"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = release() })
	return held, grant.Token, release
}

func leaderOf(c *servertest.Cluster) int {
	return slices.IndexFunc(c.Servers, func(s *server.Server) bool { return s != nil && s.IsLeader() })
}

func TestOneLostLeaderEndsNoContext(t *testing.T) {
	for name, lose := range map[string]func(*testing.T, *servertest.Cluster){
		"killed": func(_ *testing.T, c *servertest.Cluster) { c.Kill(leaderOf(c)) },
		"silent": func(t *testing.T, c *servertest.Cluster) {
			id := c.Members[leaderOf(c)].ID
			nettest.Network(t).Drop(func(p memnet.Packet) bool { return p.Involves(id) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				c := servertest.Start(t, service(), 3)
				var contexts []context.Context
				for i := range 50 {
					held, _, _ := hold(t, c.Client(nettest.Dialer(t)), strings.Repeat("k", i+1))
					contexts = append(contexts, held)
					time.Sleep(40 * time.Millisecond) // spreads the renewals over their interval
				}

				lose(t, c)
				time.Sleep(30 * time.Second)
				for i, held := range contexts {
					if held.Err() != nil {
						t.Errorf("client %d: %v", i, context.Cause(held))
					}
				}
			})
		})
	}
}

func TestLeadershipPassesOnWithEveryStorage(t *testing.T) {
	for name, configure := range map[string]func(*config.Config){
		"memory": func(*config.Config) {},
		"disk":   func(c *config.Config) { c.State.Storage = "disk" },
		"shards": func(c *config.Config) { c.Shards.Count = 4 },
	} {
		t.Run(name, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				c := servertest.Start(t, service(), 3, configure)
				_, first, release := hold(t, c.Client(nettest.Dialer(t)), "leader")

				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				start := time.Now()
				time.AfterFunc(time.Minute, func() { _ = release() })
				err := lock.Lead(ctx, c.Servers[0], "bob", func(_ context.Context, token uint64) {
					if waited := time.Since(start); token <= first || waited.Truncate(time.Second) != time.Minute {
						t.Errorf("got the token %d after %v, want one above %d after 1m", token, waited, first)
					}
					cancel()
				})
				if !errors.Is(err, context.Canceled) {
					t.Errorf("Lead returned %v, want context.Canceled", err)
				}
			})
		})
	}
}

func TestAnotherUserCannotUseAToken(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		users := filepath.Join(t.TempDir(), "users.toml")
		var text []byte
		for _, name := range []string{"ann", "bob"} {
			text = fmt.Appendf(text, "[[user]]\nname = %q\nrole = \"write\"\ntoken = \"sha256:%x\"\n", name, sha256.Sum256([]byte(name)))
		}
		if err := os.WriteFile(users, text, 0o600); err != nil {
			t.Fatal(err)
		}
		c := servertest.Start(t, service(), 1, func(c *config.Config) { c.Access.Users = users })
		login := func(name string) *client.Client {
			opened, err := client.Open(client.Options{Addresses: []string{c.Members[0].Client}, Dialer: nettest.Dialer(t),
				Token: func(context.Context) (string, error) { return name, nil }})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = opened.Close() })
			return opened
		}

		held, token, release := hold(t, login("ann"), "door")
		bob, args := login("bob"), statemachine.LeaseArgs[string]{Key: "door", Token: token, User: "ann"}
		_, renewErr := lock.Lease.Renew.Call(t.Context(), bob, args)
		_, releaseErr := lock.Lease.Release.Call(t.Context(), bob, args)
		if !errors.Is(renewErr, statemachine.ErrNotHeld) || !errors.Is(releaseErr, statemachine.ErrNotHeld) {
			t.Errorf("got %v and %v, want ErrNotHeld", renewErr, releaseErr)
		}

		time.Sleep(time.Minute)
		if err := errors.Join(context.Cause(held), release()); err != nil {
			t.Errorf("the holder got %v", err)
		}
	})
}

func TestTokensRiseAcrossARestore(t *testing.T) {
	for name, voters := range map[string][]uint64{"one node": {1}, "three nodes": {1, 2, 3}} {
		t.Run(name, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				old := servertest.Start(t, service(), 1)
				hold(t, old.Servers[0], "window")
				file := backUp(t, old)
				time.Sleep(time.Minute)
				_, forgotten, _ := hold(t, old.Servers[0], "door")
				old.Kill(0)

				c, id := servertest.Start(t, service(), 0), generation.New("")
				for _, voter := range voters {
					target := restore.Target{Cluster: "test", Generation: id, ID: voter, Voters: voters,
						Dir: c.Dirs[c.Add(false)], SegmentBytes: 2 << 20}
					if err := errors.Join(restore.Write(t.Context(), target, []string{file}), restore.Finish(target.Dir)); err != nil {
						t.Fatal(err)
					}
				}
				for i := range voters {
					c.Restart(i)
				}

				// The first write arrives before the nodes are ready.
				grant, err := lock.Acquire.Call(t.Context(), c.Client(nettest.Dialer(t)), lock.AcquireArgs{Name: "door", Owner: "bob"})
				if err != nil || grant.Token <= forgotten {
					t.Errorf("got the token %d, %v; want one above %d", grant.Token, err, forgotten)
				}
			})
		})
	}
}

// backUp returns the path of a new backup.
func backUp(t *testing.T, c *servertest.Cluster) string {
	t.Helper()
	web := http.Client{Transport: &http.Transport{DialContext: nettest.Dialer(t).DialContext, DisableKeepAlives: true}}
	response, err := web.Post("http://"+c.Members[0].Admin+"/v1/backup", "application/json", strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()

	data, err := io.ReadAll(response.Body)
	file := filepath.Join(t.TempDir(), "backup")
	if err = errors.Join(err, os.WriteFile(file, data, 0o600)); err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("status %d, %v: %.200q", response.StatusCode, err, data)
	}
	return file
}
