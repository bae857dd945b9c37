package server_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/bolt"
)

// mishap is where a service of these tests goes wrong.
type mishap struct{ place atomic.Value }

// here records the line of its caller, and returns nothing to choose from.
func (m *mishap) here() []int {
	_, file, line, _ := runtime.Caller(1)
	m.place.Store(fmt.Sprintf("%s:%d", file, line))
	return nil
}

// clumsy is a state, and a state machine of words, that goes wrong in many ways.
type clumsy struct {
	*mishap
	wake time.Time
}

func (c *clumsy) do(meta statemachine.Meta, what string) (int, error) {
	switch what {
	case "panic":
		return slices.Max(c.here()), nil // it panics in the standard library
	case "fatal":
		return len(c.here()), statemachine.Fatal(errors.New("no room\n\x1b[2J"))
	case "wake":
		c.wake = meta.Time.Add(time.Millisecond)
	}
	return 0, nil
}

func (c *clumsy) Apply(meta statemachine.Meta, command server.Command) (int, error) {
	return c.do(meta, command.Arg(0))
}

func (c *clumsy) NextWake() time.Time      { return c.wake }
func (c *clumsy) Wake(statemachine.Meta)   { _ = c.here()[0] }
func (c *clumsy) Snapshot(io.Writer) error { return nil }
func (c *clumsy) Restore(io.Reader) error  { panic(c.here()) }

type deed struct{ What, Secret string }

func (m *mishap) typed() server.Service {
	do := func(c *clumsy, meta statemachine.Meta, d deed) (int, error) { return c.do(meta, d.What) }
	return server.Typed(func() *clumsy { return &clumsy{mishap: m} }, statemachine.Write("try", do), statemachine.Write("other", do))
}

func (m *mishap) words() server.Service {
	return server.RESP(&clumsy{mishap: m}, server.Write("try", 3), server.Write("other", 3))
}

func (m *mishap) onDisk() server.Service {
	return server.OnDisk(bolt.Buckets("b"), statemachine.Write("try", func(_ *bbolt.Tx, meta statemachine.Meta, d deed) (int, error) {
		return (&clumsy{mishap: m}).do(meta, d.What)
	}))
}

// awaitStop waits until the service has stopped, and returns /readyz.
func awaitStop(t *testing.T, cfg *config.Config) (text string) {
	t.Helper()
	await(t, "the service has stopped", func() bool {
		_, text = get(t, cfg, "/readyz")
		return strings.Contains(text, "group failed")
	})
	return text
}

func TestAServiceThatStopsSaysWhy(t *testing.T) {
	t.Parallel()
	const transaction = "multi\r\nother x y\r\ntry panic hunter2\r\nother x y\r\nexec"
	panics := admin.Stop{Cause: "panic", Command: "try", Message: "slices.Max: empty list"}
	fails := admin.Stop{Cause: "fatal error", Command: "try", Message: "no room  [2J"}
	wakes := admin.Stop{Cause: "panic", Function: "server_test.(*clumsy).Wake", Message: "runtime error: index out of range [0] with length 0"}
	for name, c := range map[string]struct {
		service func(*mishap) server.Service
		send    string
		want    admin.Stop
	}{
		"typed":             {(*mishap).typed, "try panic hunter2", panics},
		"typed fatal":       {(*mishap).typed, "try fatal hunter2", fails},
		"typed transaction": {(*mishap).typed, transaction, panics},
		"typed wake":        {(*mishap).typed, "try wake hunter2", wakes},
		"words":             {(*mishap).words, "try panic hunter2", panics},
		"words fatal":       {(*mishap).words, "try fatal hunter2", fails},
		"words transaction": {(*mishap).words, transaction, panics},
		"words wake":        {(*mishap).words, "try wake hunter2", wakes},
		"on disk":           {(*mishap).onDisk, "try panic hunter2", panics},
	} {
		t.Run(name, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				var m mishap
				s, cfg := open(t, func() server.Service { return c.service(&m) }, "")
				waitReady(t, cfg)
				dial(t, cfg).send(c.send + "\r\n")
				var ready string
				await(t, "/readyz has the next step", func() bool {
					ready = awaitStop(t, cfg)
					return strings.Contains(ready, "[service-stopped]")
				})
				_, page := get(t, cfg, "/v1/cluster")
				var cluster overview.Cluster
				if err := json.Unmarshal([]byte(page), &cluster); err != nil || cluster.Members[0].Stop == nil {
					t.Fatalf("%v: %s", err, page)
				}
				got, want := cluster.Members[0].Stop.Stop, c.want
				want.Group, want.Reason, want.Index, want.Place = 1, got.Reason, s.Node().Group(1).Applied()+1, m.place.Load().(string)
				if got != want {
					t.Errorf("got  %+v\nwant %+v", got, want)
				}
				for _, text := range []string{ready, cluster.Advice[0].Text} {
					for _, part := range []string{want.Command, want.Function, fmt.Sprint("index ", want.Index), want.Place, want.Message,
						"fix the program"} {
						if !strings.Contains(text, part) {
							t.Errorf("%q lacks %q", text, part)
						}
					}
				}
				if all := ready + page; strings.Contains(all, "hunter2") || strings.Contains(all, "majority") || strings.Contains(all, "No quorum") {
					t.Errorf("an argument, or a majority: %s", all)
				}
			})
		})
	}
}

func TestARestoreThatPanicsSaysWhere(t *testing.T) {
	t.Parallel()
	var m mishap
	cfg := anyPort(t)
	s := openWith(t, cfg, m.typed(), server.Options{})
	if err := errors.Join(s.Snapshot(t.Context()), s.Close()); err != nil {
		t.Fatal(err)
	}
	s, err := server.OpenWith(cfg, m.typed(), server.Options{})
	if err == nil {
		err = errors.Join(s.WaitReady(t.Context()), s.Close())
	}
	if text := fmt.Sprint(err); !strings.Contains(text, "(*clumsy).Restore, index ") || !strings.Contains(text, fmt.Sprint(m.place.Load())) {
		t.Errorf("got %v", err)
	}
}

// forgetful cannot write its state.
type forgetful struct{ clumsy }

func (f *forgetful) Snapshot(io.Writer) error { panic(f.here()) }

func TestASnapshotThatPanicsSaysWhere(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		var m mishap
		s, cfg := open(t, func() server.Service { return server.RESP(&forgetful{clumsy{mishap: &m}}, server.Write("try", 2)) }, "")
		waitReady(t, cfg)
		text := fmt.Sprint(s.Snapshot(t.Context()))
		if !strings.Contains(text, fmt.Sprint("(*forgetful).Snapshot, ", m.place.Load())) {
			t.Errorf("got %s", text)
		}
		dial(t, cfg).expect("try again\r\n", ":0")
	})
}

func TestAnUnknownCommandInTheLogKeepsItsArguments(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s, cfg := open(t, counterService, "")
		waitReady(t, cfg)
		if _, err := s.Node().Group(1).Propose(t.Context(), client.Command("login", "hunter2")); err == nil {
			t.Fatal("it is answered")
		}
		if text := awaitStop(t, cfg); !strings.Contains(text, "login") || strings.Contains(text, "hunter2") {
			t.Errorf("got %s", text)
		}
	})
}

// Probes need no login, and a service may quote its data when it panics.
func TestProbesDoNotShowThePanicOfAGuardedService(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		cfg, _ := guarded(t, brittleService)
		waitReady(t, cfg)
		dial(t, cfg).send("auth web \"pass of web\"\r\nbreak\r\n")
		if text := awaitStop(t, cfg); !strings.Contains(text, `command "break"`) || strings.Contains(text, "as asked") {
			t.Errorf("/readyz: %s", text)
		}
		request, err := http.NewRequest(http.MethodGet, "http://"+cfg.Self().Admin+"/v1/status", nil)
		if err != nil {
			t.Fatal(err)
		}
		request.SetBasicAuth("reader", "pass of reader")
		if _, text := do(t, request); !strings.Contains(text, "as asked") {
			t.Errorf("the status: %s", text)
		}
	})
}
