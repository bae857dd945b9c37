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

// faultSite records the source location at which a test service fails.
type faultSite struct{ place atomic.Value }

// here records its caller's line, and returns an empty slice for the caller to panic on.
func (m *faultSite) here() []int {
	_, file, line, _ := runtime.Caller(1)
	m.place.Store(fmt.Sprintf("%s:%d", file, line))
	return nil
}

// clumsy is both a typed state and a RESP state machine, and fails in various ways.
type clumsy struct {
	*faultSite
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

type tryArgs struct{ What, Secret string }

func (m *faultSite) typed() server.Service {
	do := func(c *clumsy, meta statemachine.Meta, d tryArgs) (int, error) { return c.do(meta, d.What) }
	return server.Typed(func() *clumsy { return &clumsy{faultSite: m} }, statemachine.Write("try", do), statemachine.Write("other", do))
}

func (m *faultSite) resp() server.Service {
	return server.RESP(&clumsy{faultSite: m}, server.Write("try", 3), server.Write("other", 3))
}

func (m *faultSite) onDisk() server.Service {
	return server.OnDisk(bolt.Buckets("b"), statemachine.Write("try", func(_ *bbolt.Tx, meta statemachine.Meta, d tryArgs) (int, error) {
		return (&clumsy{faultSite: m}).do(meta, d.What)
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

// panicText returns the message with which f panics on an empty slice.
func panicText(f func([]int)) (text string) {
	defer func() { text = fmt.Sprint(recover()) }()
	f(nil)
	return ""
}

func TestStoppedServiceReportsCause(t *testing.T) {
	t.Parallel()
	const transaction = "multi\r\nother x y\r\ntry panic hunter2\r\nother x y\r\nexec"
	panics := admin.Stop{Cause: "panic", Command: "try", Message: panicText(func(s []int) { _ = slices.Max(s) })}
	fails := admin.Stop{Cause: "fatal error", Command: "try", Message: "no room  [2J"}
	wakes := admin.Stop{Cause: "panic", Function: "server_test.(*clumsy).Wake", Message: panicText(func(s []int) { _ = s[0] })}
	for name, c := range map[string]struct {
		service func(*faultSite) server.Service
		send    string
		want    admin.Stop
	}{
		"typed":             {(*faultSite).typed, "try panic hunter2", panics},
		"typed fatal":       {(*faultSite).typed, "try fatal hunter2", fails},
		"typed transaction": {(*faultSite).typed, transaction, panics},
		"typed wake":        {(*faultSite).typed, "try wake hunter2", wakes},
		"RESP":              {(*faultSite).resp, "try panic hunter2", panics},
		"RESP fatal":        {(*faultSite).resp, "try fatal hunter2", fails},
		"RESP transaction":  {(*faultSite).resp, transaction, panics},
		"RESP wake":         {(*faultSite).resp, "try wake hunter2", wakes},
		"on disk":           {(*faultSite).onDisk, "try panic hunter2", panics},
	} {
		t.Run(name, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				var m faultSite
				s, cfg := open(t, func() server.Service { return c.service(&m) }, "")
				waitReady(t, cfg)
				dial(t, cfg).send(c.send + "\r\n")
				var ready string
				await(t, "/readyz includes advice", func() bool {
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
					t.Errorf("the output leaks an argument or reports a lost quorum: %s", all)
				}
			})
		})
	}
}

func TestRestorePanicReportsLocation(t *testing.T) {
	t.Parallel()
	var m faultSite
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
		t.Errorf("got %v, want the location of the panic in Restore", err)
	}
}

// forgetful panics in Snapshot.
type forgetful struct{ clumsy }

func (f *forgetful) Snapshot(io.Writer) error { panic(f.here()) }

func TestSnapshotPanicReportsLocation(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		var m faultSite
		s, cfg := open(t, func() server.Service { return server.RESP(&forgetful{clumsy{faultSite: &m}}, server.Write("try", 2)) }, "")
		waitReady(t, cfg)
		text := fmt.Sprint(s.Snapshot(t.Context()))
		if !strings.Contains(text, fmt.Sprint("(*forgetful).Snapshot, ", m.place.Load())) {
			t.Errorf("got %s, want the location of the panic in Snapshot", text)
		}
		dial(t, cfg).expect("try again\r\n", ":0")
	})
}

func TestUnknownCommandInLogDoesNotLeakArguments(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s, cfg := open(t, counterService, "")
		waitReady(t, cfg)
		if _, err := s.Node().Group(1).Propose(t.Context(), client.Command("login", "hunter2")); err == nil {
			t.Fatal("Propose succeeded, want an error")
		}
		if text := awaitStop(t, cfg); !strings.Contains(text, "login") || strings.Contains(text, "hunter2") {
			t.Errorf("/readyz = %s, want the command's name without its arguments", text)
		}
	})
}

// Probes need no login, and a service may quote its data when it panics.
func TestProbesHidePanicMessageWhenAuthIsEnabled(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		cfg, _ := openWithAuth(t, brittleService)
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
			t.Errorf("status = %s, want the panic message", text)
		}
	})
}
