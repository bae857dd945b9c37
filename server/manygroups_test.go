package server_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// brittle is a counter that panics when it is told to.
type brittle struct{ counter }

func (b *brittle) Apply(meta statemachine.Meta, command server.Command) (any, error) {
	if command.Name() == "break" {
		panic("as asked")
	}
	return b.counter.Apply(meta, command)
}

func brittleService() server.Service {
	return server.RESPGroups(
		func(uint64) (statemachine.StateMachine[server.Command, any], error) { return new(brittle), nil },
		server.Write("incr", 1), server.Write("break", 1), server.Read("get", 1))
}

// A node is not ready while any of its groups has failed, and says which.
func TestNotReadyWithAFailedGroup(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s, cfg := open(t, brittleService, "")
		second := createGroup(t, s, openClient(t, cfg.Self().Client), 2)
		waitReady(t, cfg)
		if _, err := second.Write(t.Context(), client.Command("break")); err == nil {
			t.Fatal("a command that panics is answered")
		}
		await(t, "/readyz names the group", func() bool {
			code, text := get(t, cfg, "/readyz")
			return code == http.StatusServiceUnavailable && strings.Contains(text, "group 2") &&
				strings.Contains(text, "as asked")
		})
		for path, want := range map[string]int{"/readyz?group=1": http.StatusOK,
			"/readyz?group=2": http.StatusServiceUnavailable, "/readyz?group=3": http.StatusServiceUnavailable,
			"/readyz?group=x": http.StatusBadRequest} {
			if code, text := get(t, cfg, path); code != want {
				t.Errorf("%s answers %d, want %d: %s", path, code, want, text)
			}
		}
	})
}

// A group that cannot be started on a node is on none of its lists, so the node has to say that it lacks the group.
func TestNotReadyWithAGroupThatCannotStart(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		var broken atomic.Bool
		s, cfg := open(t, func() server.Service {
			return server.RESPGroups(
				func(uint64) (statemachine.StateMachine[server.Command, any], error) {
					if broken.Load() {
						return nil, errors.New("no such table")
					}
					return new(counter), nil
				},
				server.Write("incr", 1), server.Read("get", 1))
		}, "")
		waitReady(t, cfg)
		broken.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), waitMax)
		defer cancel()
		if err := s.CreateGroup(ctx, 2); err == nil {
			t.Fatal("a group without a state machine is created")
		}
		for _, path := range []string{"/readyz", "/readyz?group=2"} {
			code, text := get(t, cfg, path)
			if code != http.StatusServiceUnavailable || !strings.Contains(text, "group 2") ||
				!strings.Contains(text, "no such table") {
				t.Errorf("%s answers %d: %s", path, code, text)
			}
		}
		broken.Store(false) // the node tries again by itself
		waitReady(t, cfg)
		if s.Node().Group(2) == nil {
			t.Error("the node is ready without the group")
		}
	})
}

// A node learns of a group from the first one, and starts it afterwards. In between it serves only a part of its clients. With a new
// disk it also has no vote in that group, so whatever waits for /readyz must not take the next member down.
func TestNotReadyUntilAKnownGroupHasStarted(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		asked, made := make(chan struct{}), make(chan struct{})
		s, cfg := open(t, func() server.Service {
			return server.RESPGroups(
				func(group uint64) (statemachine.StateMachine[server.Command, any], error) {
					if group == 2 {
						close(asked)
						<-made
					}
					return new(counter), nil
				},
				server.Write("incr", 1), server.Read("get", 1))
		}, "")
		waitReady(t, cfg)
		created := make(chan error)
		go func() { created <- s.CreateGroup(t.Context(), 2) }()
		<-asked
		for _, path := range []string{"/readyz", "/readyz?group=2"} {
			if code, text := get(t, cfg, path); code != http.StatusServiceUnavailable || !strings.Contains(text, "group 2 is starting") {
				t.Errorf("%s answers %d: %s", path, code, text)
			}
		}
		close(made)
		if err := <-created; err != nil {
			t.Fatal(err)
		}
		waitReady(t, cfg)
	})
}

// writing is a counter that writes a snapshot until the test lets it end.
type writing struct {
	counter
	end chan struct{}
}

func (w *writing) Snapshot(out io.Writer) error {
	<-w.end
	return w.counter.Snapshot(out)
}

// A node says once which group it does not serve.
func TestNotReadyWithAGroupThatStandsStill(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		end := make(chan struct{})
		s, cfg := open(t, func() server.Service {
			return server.RESPGroups(
				func(uint64) (statemachine.StateMachine[server.Command, any], error) { return &writing{end: end}, nil },
				server.Write("incr", 1), server.Read("get", 1))
		}, "")
		createGroup(t, s, openClient(t, cfg.Self().Client), 2)
		waitReady(t, cfg)
		var snapshot sync.WaitGroup
		defer snapshot.Wait()
		defer close(end)
		snapshot.Go(func() { operate(t, cfg, "POST", "/v1/snapshots", `{"group":2}`) })
		await(t, "the node is not ready", func() bool {
			code, text := get(t, cfg, "/readyz")
			if n := strings.Count(text, "group 2"); code != http.StatusOK && n != 1 {
				t.Errorf("the group is named %d times: %s", n, text)
			}
			return code != http.StatusOK
		})
	})
}

// The figures of few groups stand apart, and those of many are summed.
func TestMetricsOfManyGroups(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s, cfg := open(t, groupsService, "")
		c := openClient(t, cfg.Self().Client)
		createGroup(t, s, c, 2)
		few := metricsText(t, cfg, "/metrics")
		for _, want := range []string{"connect_groups 2\n", "connect_raft_is_leader{group=\"1\"} 1\n",
			"connect_raft_is_leader{group=\"2\"} 1\n"} {
			if !strings.Contains(few, want) {
				t.Errorf("no %q in %s", want, few)
			}
		}
		const groups = 120
		next := make(chan uint64)
		var creating sync.WaitGroup
		for range 20 { // at a time: each waits for the disk
			creating.Go(func() {
				for id := range next {
					if err := s.CreateGroup(t.Context(), id); err != nil {
						t.Error(err)
					} else if _, err = c.Group(id).Read(t.Context(), client.Command("get"), client.Linearizable); err != nil {
						t.Error(err)
					}
				}
			})
		}
		for id := uint64(3); id <= groups; id++ {
			next <- id
		}
		close(next)
		creating.Wait()
		many := metricsText(t, cfg, "/metrics")
		for _, want := range []string{"connect_groups 120\n", "connect_raft_is_leader{group=\"all\"} 120\n",
			"connect_raft_voters{group=\"all\"} 120\n"} {
			if !strings.Contains(many, want) {
				t.Errorf("no %q in %s", want, many)
			}
		}
		if a, b := strings.Count(few, "\n"), strings.Count(many, "\n"); b > a {
			t.Errorf("%d lines for %d groups, %d for 2", b, groups, a)
		}
		asked := metricsText(t, cfg, "/metrics?group=7&group=90")
		if strings.Count(asked, "connect_raft_term{") != 2 || !strings.Contains(asked, `connect_raft_term{group="90"}`) {
			t.Errorf("groups 7 and 90 were asked for, got %s", asked)
		}
	})
}

func metricsText(t *testing.T, cfg *config.Config, path string) string {
	t.Helper()
	code, text := get(t, cfg, path)
	if code != http.StatusOK {
		t.Fatalf("%s answers %d: %s", path, code, text)
	}
	return text
}
