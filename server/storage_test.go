package server_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/bolt"
)

// metering sends an invoice a minute after a customer's last use, and then resets the usage.
type metering struct {
	Usage    statemachine.Map[string, int]
	Due      statemachine.Timers[string]
	Invoices statemachine.Outbox[string]
}

var (
	meterUse = statemachine.Write("use", func(s *metering, m statemachine.Meta, customer string) (int, error) {
		s.Usage.Set(customer, s.Usage.At(customer)+1)
		s.Due.Set(customer, m.Time.Add(time.Minute))
		return s.Usage.At(customer), nil
	})
	meterUsage = statemachine.Read("usage", func(s *metering, customer string) (int, error) { return s.Usage.At(customer), nil })
)

// meteringService returns a service whose attempts to send an invoice return sendErr.
func meteringService(sendErr error, more ...statemachine.On[*metering]) server.Service {
	due := statemachine.Timer("due", func(s *metering) *statemachine.Timers[string] { return &s.Due },
		func(s *metering, m statemachine.Meta, customer string) { s.Invoices.Add(m, customer) })
	invoice := statemachine.Effect("invoice", func(s *metering) *statemachine.Outbox[string] { return &s.Invoices },
		func(s *metering, _ statemachine.Meta, customer string, _ bool, _ error) { s.Usage.Delete(customer) })
	send := func(context.Context, statemachine.Caller, string, string) (bool, error) { return true, sendErr }
	return server.Typed(func() *metering { return new(metering) }, append(more, meterUse, meterUsage, due, invoice.Bind(send))...)
}

func hasUsage(customer string, want int) action {
	return func(t *testing.T, s *server.Server) {
		t.Helper()
		if got, err := meterUsage.Call(t.Context(), s, customer); got != want || err != nil {
			t.Fatalf("the usage of %s is %d, %v: want %d", customer, got, err, want)
		}
	}
}

func advanceVirtualTime(*testing.T, *server.Server) { time.Sleep(70 * time.Second) }

func withStorage(storage string) func(*config.Config) {
	return func(cfg *config.Config) { cfg.State.Storage, cfg.Snapshot.Entries = storage, 5 }
}

func TestDiskStorageResumesTimersAndEffectsWithoutAWrite(t *testing.T) {
	onDirectory(t, func(d directory) {
		d.cfg.State.Storage = "disk"
		d.runs(meteringService(nil), sent(meterUse, "ann"))
		d.runs(meteringService(nil), hasUsage("ann", 1), advanceVirtualTime, hasUsage("ann", 0))
		d.runs(meteringService(errors.New("unreachable")), sent(meterUse, "ann"), advanceVirtualTime, hasUsage("ann", 1))
		d.runs(meteringService(nil), advanceVirtualTime, hasUsage("ann", 0))
	})
}

func TestDiskStorageUpgradeAndReplay(t *testing.T) {
	upgrade := statemachine.Upgrade(2, func(s *metering, _ statemachine.Meta) error {
		var converted statemachine.Map[string, int]
		for customer, n := range s.Usage.All() {
			converted.Set(strings.ToUpper(customer), 10*n)
		}
		s.Usage = converted
		return nil
	})
	onDirectory(t, func(d directory) {
		d.cfg.State.Storage, d.cfg.Snapshot.Entries = "disk", 1
		d.runs(meteringService(nil), sent(meterUse, "ann"))
		d.runs(meteringService(nil, upgrade), advanceVirtualTime, hasUsage("ANN", 10))
		var out strings.Builder
		d.must(server.ReplayLog(&out, io.Discard, meteringService(nil, upgrade), d.cfg.Node.Data, 1, "0", "", []string{"usage", "ANN"}))
		if out.String() != "10\n" {
			d.Errorf("replay output = %q, want 10", out.String())
		}
	})
}

func TestDiskStorageKeepsFootprints(t *testing.T) {
	var runs atomic.Int64
	counted := statemachine.Read("counted", func(s *metering, customer string) (int, error) {
		runs.Add(1)
		return s.Usage.At(customer), nil
	})
	nettest.Virtual(t, func(t *testing.T) {
		s := servertest.Start(t, meteringService(nil, counted), 1, withStorage("disk")).Servers[0]
		next, stop := iter.Pull2(counted.Watch(t.Context(), s, "ann"))
		defer stop()
		_, _, _ = next()
		for _, customer := range []string{"bob", "eve", "bob", "ann"} {
			sent(meterUse, customer)(t, s)
			time.Sleep(time.Second) // in virtual time; the state is committed
		}
		if n, err, _ := next(); n != 1 || err != nil || runs.Load() != 2 {
			t.Errorf("got %d, %v after %d evaluations, want 1 after 2", n, err, runs.Load())
		}
	})
}

// Each restarted node is so far behind that it needs a snapshot from its leader.
func TestDiskStorageByRollingRestart(t *testing.T) {
	fulltest.Only(t)
	nettest.Virtual(t, func(t *testing.T) {
		c, count := servertest.Start(t, meteringService(nil), 3, withStorage("memory")), 0
		client := c.Client(nettest.Dialer(t))
		use := func() {
			for range 30 {
				count++
				if n, err := meterUse.Call(t.Context(), client, "customer"); n != count || err != nil {
					t.Fatalf("got %d, %v, want %d", n, err, count)
				}
				time.Sleep(500 * time.Millisecond) // in virtual time; logs are compacted and replicas compared
			}
		}
		restart := func(i int, storage string) {
			c.Kill(i)
			use()
			c.RestartWith(i, meteringService(nil), withStorage(storage))
			use()
			for _, s := range c.Servers {
				hasUsage("customer", count)(t, s)
				if diverged := s.Node().Group(1).Divergences(); len(diverged) > 0 {
					t.Fatal(diverged)
				}
			}
			if cause := c.Servers[i].MemoryCause(); strings.Contains(cause, `storage = "disk"`) != (storage == "memory") {
				t.Errorf("advice with storage %s: %s", storage, cause)
			}
		}
		use()
		restart(0, "disk")
		restart(1, "disk")
		restart(2, "memory")
		restart(2, "disk")

		c.Kill(0)
		if err := c.TryRestart(0, meteringService(nil)); !strings.Contains(fmt.Sprint(err), "cannot be converted in place") {
			t.Fatalf("switch to memory: %v", err)
		}

		path := filepath.Join(c.Dirs[0], "state", "1", "maps.db")
		file, err := os.ReadFile(path)
		if err = errors.Join(err, os.WriteFile(path, bytes.ReplaceAll(file, []byte("customer"), []byte("CUSTOMER")), 0o600)); err != nil {
			t.Fatal(err)
		}
		restart(0, "disk")
	})
}

func TestDiskStorageChecksStoredTypes(t *testing.T) {
	store := statemachine.Write("store", func(s *rackRenamed, _ statemachine.Meta, _ bool) (bool, error) {
		s.All.Set("a", putRenamed{"color", "red"})
		return true, nil
	})
	type swapped struct {
		All statemachine.Map[string, struct{ Text, Name string }]
	}
	onDirectory(t, func(d directory) {
		d.cfg.State.Storage = "disk"
		next := racks[swapped, putArgs](ignored[swapped, bool]("store"))
		hasRejections := func(want int) action {
			return func(t *testing.T, s *server.Server) {
				if got, err := s.Refusals(t.Context(), next); len(got) != want || err != nil {
					t.Errorf("upgrade check: %q, %v: want %d findings", got, err, want)
				}
			}
		}
		d.runs(racks[rackRenamed, putArgs](store), snapshotted, hasRejections(0), sent(store, true), snapshotted, hasRejections(1))
		d.rejects(next, "Name was field 1", "on-disk state")
		d.runs(racks[rackRenamed, putArgs]()) // the removed command is in the log, but is not replayed
	})
}

func TestDiskStorageRollback(t *testing.T) {
	onDirectory(t, func(d directory) {
		d.cfg.State.Storage = "disk"
		d.runs(limitedRacks(5), touched)
		d.runs(racks[rack, putArgs](), touched)
		d.runs(limitedRacks(5), hasLimit(5), sent(setLimit, 6))
		d.rejects(racks[rack, putArgs](), "Limit is missing")
	})
}

type selfFreezing struct{}

func (*selfFreezing) Freeze() func(io.Writer) error { return nil }

func TestUnsupportedStorage(t *testing.T) {
	resp := server.RESPGroups(func(uint64) (statemachine.StateMachine[server.Command, int], error) { return nil, nil },
		server.Write("set", 1))
	for _, test := range []struct {
		service       server.Service
		storage, want string
	}{
		{racks[rackOwn, putArgs](), "disk", "its own Snapshot"},
		{racks[selfFreezing, putArgs](), "disk", "its own Freeze"},
		{resp, "disk", "RESP service"},
		{server.OnDisk(bolt.Buckets("notes"), note), "memory", "always on disk"},
		{racks[rack, putArgs](), "tape", "CONNECT_STATE_STORAGE"},
	} {
		nettest.Virtual(t, func(t *testing.T) {
			environ := map[string]string{"CONNECT_STATE_STORAGE": test.storage}
			cfg, err := config.Load(writeConfig(t, t.TempDir(), ""), config.Overrides{Environ: func(name string) string { return environ[name] }})
			if err == nil {
				_, err = server.Open(cfg, test.service, nil)
			}
			if !strings.Contains(fmt.Sprint(err), test.want) {
				t.Errorf("got %v, want %q", err, test.want)
			}
		})
	}
}

func TestDiskStorageKeepsSessionsAndIdempotencyKeys(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		address := nettest.Address(t)
		withHTTP := func(cfg *config.Config) { cfg.Members[0].HTTP = address }
		c := servertest.Start(t, meteringService(nil), 1, withStorage("disk"), withHTTP)
		httpClient := &http.Client{Transport: &http.Transport{DialContext: nettest.Dialer(t).DialContext, DisableKeepAlives: true}}
		session, err := c.Client(nettest.Dialer(t)).OpenSession(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for want := 1; want <= 2; want++ {
			if n, err := meterUse.Call(t.Context(), session, "ann"); n != want || err != nil {
				t.Fatalf("got %d, %v, want %d", n, err, want)
			}
			request, _ := http.NewRequest(http.MethodPost, "http://"+address+"/use", strings.NewReader(`"bob"`))
			request.Header = http.Header{"Content-Type": {"application/json"}, "Idempotency-Key": {"once"}}
			response, err := httpClient.Do(request)
			if err != nil || response.Body.Close() != nil || response.StatusCode != http.StatusOK {
				t.Fatal(response, err)
			}
			hasUsage("bob", 1)(t, c.Servers[0])
			c.Kill(0)
			c.RestartWith(0, meteringService(nil), withStorage("disk"), withHTTP)
		}
	})
}

func TestDiskStorageWithANewBinary(t *testing.T) {
	pay := func(err error) *statemachine.Command[*metering, bool, bool] {
		return statemachine.Write("pay", func(*metering, statemachine.Meta, bool) (bool, error) { return true, err })
	}
	service, changed := meteringService(nil, pay(nil)), meteringService(nil, pay(errors.New("declined")))
	onDirectory(t, func(d directory) {
		d.runs(service, sent(meterUse, "ann"))
		d.cfg.State.Storage = "disk"
		o, self := server.AsBinary(2), d.cfg.Self()
		o.Dialer, o.PeerListener = nettest.Dialer(d.T), nettest.ListenAt(d.T, self.Peer)
		o.ClientListener, o.AdminListener = nettest.ListenAt(d.T, self.Client), nettest.ListenAt(d.T, self.Admin)
		s, err := server.OpenWith(d.cfg, changed, o)
		if err == nil {
			closeServer(d, s)
		}
		if !strings.Contains(fmt.Sprint(err), "in one restart") {
			d.Fatalf("switch with a new binary: %v", err)
		}
		d.runs(service, hasUsage("ann", 1))

		// Once on disk, the node starts with a new binary. Restoring the file simulates a crash before the last commit.
		path := filepath.Join(d.cfg.Node.Data, "state", "1", "maps.db")
		file, err := os.ReadFile(path)
		d.runs(service, sent(pay(nil), true))
		d.must(errors.Join(err, os.WriteFile(path, file, 0o600)))
		s = serveWith(d.T, d.cfg, changed, server.AsBinary(2))
		_ = s.Node().Group(1).CatchUp(d.Context()) // fails when the group stops
		synctest.Wait()
		if failure := fmt.Sprint(s.Node().Group(1).Status().Failed); !strings.Contains(failure, "originally succeeded") {
			d.Errorf("Failed = %q, want a changed outcome", failure)
		}
	})
}

func TestSwitchToDiskAfterACrashRightAfterAnUpgrade(t *testing.T) {
	onDirectory(t, func(d directory) {
		service := meteringService(nil)
		d.runs(service, sent(meterUse, "ann"))
		s := serveWith(d.T, d.cfg, service, server.AsBinary(2))
		awaitReady(d.T, s)

		// Restoring the file undoes the flush at shutdown, which a killed process does not reach.
		path := filepath.Join(d.cfg.Node.Data, "outcomes")
		file, err := os.ReadFile(path)
		closeServer(d, s)
		d.must(errors.Join(err, os.WriteFile(path, file, 0o600)))

		d.cfg.State.Storage = "disk"
		s = serveWith(d.T, d.cfg, service, server.AsBinary(2))
		awaitReady(d.T, s)
		hasUsage("ann", 1)(d.T, s)
	})
}

func TestUnusedGroupOnDiskAcceptsAnyOldestVersion(t *testing.T) {
	onDirectory(t, func(d directory) {
		d.cfg.State.Storage = "disk"
		d.runs(meteringService(nil))
		d.runs(meteringService(nil, statemachine.Oldest[*metering](2)), sent(meterUse, "ann"))
	})
}
