package server_test

import (
	"archive/tar"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// restartWithLog restarts the first node, and returns its log.
func restartWithLog(t *testing.T, c *servertest.Cluster, service server.Service) *logBuffer {
	t.Helper()
	log := new(logBuffer)
	c.Kill(0)
	c.Logger = slog.New(slog.NewTextHandler(log, nil))
	c.RestartWith(0, service)
	awaitReady(t, c.Servers[0])
	return log
}

func wantLogged(t *testing.T, log *logBuffer, text string, want int) {
	t.Helper()
	synctest.Wait() // the log is written asynchronously
	if got := strings.Count(log.String(), text); got != want {
		t.Fatalf("the log contains %q %d times, want %d:\n%s", text, got, want, log)
	}
}

// unsavedJournal writes a constant snapshot.
type unsavedJournal struct {
	stubJournal
	snapshot string
	freezes  bool
}

func (j *unsavedJournal) Snapshot(w io.Writer) error {
	_, err := io.WriteString(w, j.snapshot)
	return err
}

func (j *unsavedJournal) Freeze() func(io.Writer) error {
	if !j.freezes {
		return nil
	}
	return j.Snapshot
}

func TestEmptySnapshotOfAStateWithDataFails(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		machine unsavedJournal
		fails   bool
	}{
		"stub":        {unsavedJournal{}, true},
		"frozen JSON": {unsavedJournal{snapshot: "{}\n", freezes: true}, true},
		"JSON stream": {unsavedJournal{snapshot: "{}\n1\n"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				c := servertest.Start(t, server.New(func() *unsavedJournal { return new(test.machine) }), 1)
				s := c.Servers[0]
				awaitReady(t, s)
				if err := snapshotJournal(t, s); err != nil {
					t.Fatalf("the snapshot of the initial state failed: %v", err)
				}

				appendToJournal(t, s, "x")
				err := snapshotJournal(t, s)
				report := s.Node().Group(1).Status().SnapshotError
				if (err != nil) != test.fails || strings.Contains(report, "Journal.data holds data") != test.fails {
					t.Fatalf("got the error %v and the report %q, want a failure: %t", err, report, test.fails)
				}
				if test.fails {
					c.Kill(0)
					c.Restart(0)
					wantJournal(t, c.Servers[0], "x")
				}
			})
		})
	}
}

// slotQueue keeps a used slot, and writes only a job that has not been taken.
type slotQueue struct {
	slots     []string
	isPending bool
}

func (q *slotQueue) Apply(_ statemachine.Meta, job string) (bool, error) {
	if q.isPending = job != ""; q.isPending {
		q.slots = []string{job}
	}
	return true, nil
}

func (q *slotQueue) Snapshot(w io.Writer) (err error) {
	if q.isPending {
		_, err = io.WriteString(w, q.slots[0])
	}
	return err
}

func (q *slotQueue) Restore(r io.Reader) error {
	job, err := io.ReadAll(r)
	*q = slotQueue{}
	_, _ = q.Apply(statemachine.Meta{}, string(job)) // it cannot fail
	return err
}

func TestSnapshotThatHasWrittenDataMayBeEmpty(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := servertest.Start(t, server.New(func() *slotQueue { return new(slotQueue) }), 1)
		snapshotAfter := func(jobs ...string) {
			t.Helper()
			awaitReady(t, c.Servers[0])
			for _, job := range jobs {
				if _, err := client.For[string, bool](c.Servers[0]).Apply(t.Context(), job); err != nil {
					t.Fatal(err)
				}
			}
			if err := snapshotJournal(t, c.Servers[0]); err != nil {
				t.Fatalf("after %q: %v", jobs, err)
			}
		}

		snapshotAfter("resize")
		snapshotAfter("")
		c.Kill(0)
		c.Restart(0)
		snapshotAfter("crop", "")
	})
}

// unsavedCounter has no collection, so its empty snapshots may be correct.
type unsavedCounter struct{ count int }

func (c *unsavedCounter) Apply(_ statemachine.Meta, n int) (int, error) {
	if n == 0 {
		return 0, errors.New("nothing to add")
	}
	c.count += n
	return c.count, nil
}

func (*unsavedCounter) Snapshot(io.Writer) error { return nil }
func (*unsavedCounter) Restore(io.Reader) error  { return nil }

func TestEmptySnapshotWarnsOnce(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		service := server.New(func() *unsavedCounter { return new(unsavedCounter) })
		c := servertest.Start(t, service, 1)
		log := restartWithLog(t, c, service)
		for n := range 3 {
			if _, err := client.For[int, int](c.Servers[0]).Apply(t.Context(), n); (err != nil) != (n == 0) {
				t.Fatalf("Apply(%d) = %v", n, err)
			}
			if err := snapshotJournal(t, c.Servers[0]); err != nil {
				t.Fatal(err)
			}
			wantLogged(t, log, "snapshot is empty", min(n, 1))
		}
	})
}

// jsonJournal clears its state before it finds that a snapshot is empty.
type jsonJournal struct{ Journal }

func (j *jsonJournal) Snapshot(w io.Writer) error { return json.NewEncoder(w).Encode(j.data) }

func (j *jsonJournal) Restore(r io.Reader) error {
	*j = jsonJournal{}
	return json.NewDecoder(r).Decode(&j.data)
}

func TestInitialStateAfterCodeChange(t *testing.T) {
	t.Parallel()
	plain := func(initial string) server.Service {
		return server.New(func() *Journal { return &Journal{[]byte(initial)} })
	}
	stub := server.New(func() *unsavedJournal { return &unsavedJournal{stubJournal: stubJournal{Journal{[]byte("a")}}} })
	filledIn := server.New(func() *jsonJournal { return &jsonJournal{Journal{[]byte("a")}} })

	for name, test := range map[string]struct {
		first, second server.Service
		want, warning string
	}{
		"stubs filled in":     {stub, filledIn, "ax", "using the constructor's state"},
		"changed constructor": {plain("a"), plain("b"), "ax", "may override the constructor"},
		"valid empty state":   {plain(""), plain("b"), "x", "may override the constructor"},
	} {
		t.Run(name, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				c := servertest.Start(t, test.first, 1)
				appendToJournal(t, c.Servers[0], "x")
				wantLogged(t, restartWithLog(t, c, test.second), test.warning, 1)
				wantJournal(t, c.Servers[0], test.want)
				c.Kill(0)

				var out strings.Builder
				err := server.ReplayLog(&out, io.Discard, test.second, c.Dirs[0], 1, "0", "", []string{"query", ""})
				if want, _ := json.Marshal([]byte(test.want)); err != nil || strings.TrimSpace(out.String()) != string(want) {
					t.Errorf("replay printed %q, %v, want %s", &out, err, want)
				}
			})
		})
	}
}

// tarJournal does not read the end of its archive.
type tarJournal struct{ Journal }

func (j *tarJournal) Snapshot(w io.Writer) error {
	archive := tar.NewWriter(w)
	err := archive.WriteHeader(&tar.Header{Name: "journal", Size: int64(len(j.data))})
	return errors.Join(err, j.Journal.Snapshot(archive), archive.Close())
}

func (j *tarJournal) Restore(r io.Reader) error {
	archive := tar.NewReader(r)
	if _, err := archive.Next(); err != nil {
		return err
	}
	return j.Journal.Restore(archive)
}

func TestTarPaddingIsNotReported(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := servertest.Start(t, server.New(func() *tarJournal { return new(tarJournal) }), 1)
		appendToJournal(t, c.Servers[0], "x")
		if err := snapshotJournal(t, c.Servers[0]); err != nil {
			t.Fatal(err)
		}
		c.Kill(0)
		c.Restart(0)
		wantJournal(t, c.Servers[0], "x")
		if got := c.Servers[0].Node().Group(1).Status().Differs; got != "" {
			t.Errorf("Differs = %q, want none", got)
		}
	})
}
