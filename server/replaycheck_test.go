package server_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

type scoreboard struct {
	Points statemachine.Map[int, string]
	Stamp  int64
}

// scoreWrite stores a value in the given number of new rows, and returns reply.
func scoreWrite(value, reply string) *statemachine.Command[*scoreboard, int, string] {
	return statemachine.Write("score", func(s *scoreboard, _ statemachine.Meta, rows int) (string, error) {
		for range rows {
			s.Points.Set(s.Points.Len(), value)
		}
		return reply, nil
	})
}

var firstScore = statemachine.Read("first", func(s *scoreboard, _ struct{}) (string, error) { return s.Points.At(0), nil })

func scoreService(write *statemachine.Command[*scoreboard, int, string]) server.Service {
	return server.Typed(func() *scoreboard { return new(scoreboard) }, write, firstScore)
}

// deploys runs a service as another binary, and returns why its group has stopped, or "". Otherwise it performs the actions.
func (d directory) deploys(binary uint64, service server.Service, actions ...action) string {
	d.Helper()
	s := serveWith(d.T, d.cfg, service, server.AsBinary(binary))
	defer closeServer(d, s)
	_ = s.Node().Group(1).CatchUp(d.Context()) // fails when the group stops
	synctest.Wait()
	if failure := s.Node().Group(1).Status().Failed; failure != "" {
		return failure
	}
	for _, action := range actions {
		action(d.T, s)
	}
	return ""
}

// preserve returns an action that reads a file of the data directory, and a function that writes that content back. Together they
// undo what a killed process would not have written.
func (d directory) preserve(name string) (read action, restore func()) {
	path := filepath.Join(d.cfg.Node.Data, name)
	var content []byte
	read = func(*testing.T, *server.Server) {
		time.Sleep(2 * time.Second) // for the periodic flush and commit
		var err error
		content, err = os.ReadFile(path)
		d.must(err)
	}
	return read, func() { d.must(os.WriteFile(path, content, 0o600)) }
}

func hasFirstScore(want string) action {
	return func(t *testing.T, s *server.Server) {
		t.Helper()
		if got, err := firstScore.Call(t.Context(), s, struct{}{}); got != want || err != nil {
			t.Errorf("got %.10q, %v; want %.10q", got, err, want)
		}
	}
}

// Each write is large enough for a snapshot or a commit, and only the checkpoint after the last one shows the edit.
func TestEditedWriteStopsBeforeItsStateIsStored(t *testing.T) {
	right, wrong := strings.Repeat("a", 1<<20), strings.Repeat("b", 1<<20)
	for _, storage := range []string{"memory", "disk"} {
		t.Run(storage, func(t *testing.T) {
			onDirectory(t, func(d directory) {
				d.cfg.State.Storage = storage
				write := scoreWrite(right, "")
				keepOutcomes, loseLastFlush := d.preserve("outcomes")
				keepState, loseCommits := d.preserve("state/1/maps.db")
				if storage == "memory" {
					keepState, loseCommits = func(*testing.T, *server.Server) {}, func() {}
				}
				d.deploys(1, scoreService(write), keepState, sent(write, 9), sent(write, 1), keepOutcomes)
				loseLastFlush()
				loseCommits()

				d.cfg.Snapshot.Entries = 1
				failure := d.deploys(2, scoreService(scoreWrite(wrong, "")))
				for _, want := range []string{`["points"]`, "new service version", "CONNECT_ACCEPT_BINARY=0000000000000002"} {
					if !strings.Contains(failure, want) {
						d.Errorf("got %q, want %q in it", failure, want)
					}
				}
				if failure := d.deploys(1, scoreService(write), hasFirstScore(right)); failure != "" {
					d.Error(failure)
				}
			})
		})
	}
}

func TestChangedNumberInAResultNeedsCompleteChecksums(t *testing.T) {
	for _, c := range []struct {
		rows          int
		before, after string
		isRejected    bool
	}{{100, "1", "2", false}, {5000, "1", "2", true}, {5000, "shiped", "shipped", false}} {
		t.Run(fmt.Sprint(c.rows, c.before), func(t *testing.T) {
			rows, isRejected := c.rows, c.isRejected
			onDirectory(t, func(d directory) {
				write := scoreWrite("a", c.before)
				keepOutcomes, loseLastFlush := d.preserve("outcomes")
				d.deploys(1, scoreService(write), sent(write, rows), keepOutcomes)
				loseLastFlush()

				failure := d.deploys(2, scoreService(scoreWrite("a", c.after)))
				if strings.Contains(failure, "another result") != isRejected || (failure != "") != isRejected {
					d.Errorf("got %q, want a stop: %v", failure, isRejected)
				}
			})
		})
	}
}

func TestConstructorMayChangeBeforeTheFirstWrite(t *testing.T) {
	onDirectory(t, func(d directory) {
		d.deploys(1, limitedRacks(1))
		if failure := d.deploys(2, limitedRacks(2), sent(ignored[rackLimited, bool]("touch"), true)); failure != "" {
			d.Error(failure)
		}
		if failure := d.deploys(3, limitedRacks(3)); !strings.Contains(failure, `["limit"]`) {
			d.Errorf("got %q, want a changed limit", failure)
		}
	})
}

func TestCrashFixMayInitializeAField(t *testing.T) {
	type lazy struct{ Total *int }
	add := statemachine.Write("add", func(s *lazy, _ statemachine.Meta, n int) (bool, error) {
		if n != 0 {
			*s.Total += n
		}
		return true, nil
	})
	onDirectory(t, func(d directory) {
		d.deploys(1, server.Typed(func() *lazy { return new(lazy) }, add), sent(add, 0), func(t *testing.T, s *server.Server) {
			time.Sleep(2 * time.Second) // for a checkpoint
			if _, err := add.Call(t.Context(), s, 1); err == nil {
				t.Error("want a panic")
			}
		})
		if failure := d.deploys(2, server.Typed(func() *lazy { return &lazy{new(0)} }, add), sent(add, 1)); failure != "" {
			d.Error(failure)
		}
	})
}

// stepCounter is the state of a RESP service.
type stepCounter struct{ step, count int }

func (c *stepCounter) Apply(statemachine.Meta, server.Command) (int, error) {
	c.count += c.step
	return c.count, nil
}

func (*stepCounter) Snapshot(io.Writer) error { return errors.ErrUnsupported }
func (*stepCounter) Restore(io.Reader) error  { return errors.ErrUnsupported }

func TestEditedRESPCommandStops(t *testing.T) {
	service := func(step int) server.Service {
		return server.RESP[int](&stepCounter{step: step}, server.Write("incr", 1))
	}
	onDirectory(t, func(d directory) {
		increments := func(want string) action {
			return func(t *testing.T, _ *server.Server) { dial(t, d.cfg).expect("incr\r\n", want) }
		}
		d.deploys(1, service(1), increments(":1"))
		if failure := d.deploys(2, service(10)); !strings.Contains(failure, "another result") {
			d.Errorf("got %q, want a changed result", failure)
		}
		if failure := d.deploys(3, service(1), increments(":2")); failure != "" {
			d.Error(failure)
		}
	})
}

func TestFieldThatDiffersBetweenMembersStopsNoBinary(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		var clock atomic.Int64
		stamp := statemachine.Write("score", func(s *scoreboard, _ statemachine.Meta, _ int) (string, error) {
			s.Stamp = clock.Add(1)
			return fmt.Sprint(s.Stamp), nil
		})
		c := servertest.Start(t, scoreService(stamp), 3, withStorage("memory"))
		sent(stamp, 0)(t, c.Servers[0])
		time.Sleep(12 * time.Second) // for a comparison
		c.Kill(0)

		cfg := config.Default()
		cfg.Cluster.ID, cfg.Members, cfg.Node = "test", c.Members, config.Node{ID: 1, Data: c.Dirs[0]}
		if failure := (directory{t, cfg}).deploys(2, scoreService(stamp)); failure != "" {
			t.Error(failure)
		}
	})
}

type (
	plainJob   struct{ Name string }
	stampedJob struct {
		Name string
		At   time.Time
	}
	// plainJobs and extendedJobs are two releases of a state.
	plainJobs struct {
		statemachine.Map[int, plainJob]
	}
	extendedJobs struct {
		statemachine.Table[int, stampedJob]
		Indexes statemachine.Indexes
		Expiry  statemachine.Timers[int]
		Mails   statemachine.Outbox[int]
		Events  statemachine.Feed[int]
		Limit   int
	}
)

// extendedJobService returns a service whose write stamps the jobs from a version on.
func extendedJobService(since int) server.Service {
	type state = *extendedJobs
	push := statemachine.Write("push", func(s state, m statemachine.Meta, name string) (bool, error) {
		job := stampedJob{Name: name}
		if m.Version >= since {
			job.At = m.Time
		}
		return true, s.Put(s.Len(), job)
	})
	byName := statemachine.Index("name", func(s state) *statemachine.Table[int, stampedJob] { return &s.Table },
		func(j stampedJob) statemachine.Key { return statemachine.NewKey(j.Name) })
	expire := statemachine.Timer("expire", func(s state) *statemachine.Timers[int] { return &s.Expiry }, func(state, statemachine.Meta, int) {})
	mail := statemachine.Effect("mail", func(s state) *statemachine.Outbox[int] { return &s.Mails },
		func(state, statemachine.Meta, int, int, error) {})
	send := func(context.Context, statemachine.Caller, string, int) (int, error) { return 0, nil }
	return server.Typed(func() state { return &extendedJobs{Limit: 100} }, push, byName.Since(2), expire, mail.Bind(send))
}

func TestOldWriteThatFillsANewFieldStops(t *testing.T) {
	push := statemachine.Write("push", func(s *plainJobs, _ statemachine.Meta, name string) (bool, error) {
		s.Set(s.Len(), plainJob{name})
		return true, nil
	})
	snapshot := func(t *testing.T, s *server.Server) {
		if _, err := s.Node().Group(1).Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	for _, storage := range []string{"memory", "disk"} {
		t.Run(storage, func(t *testing.T) {
			onDirectory(t, func(d directory) {
				d.cfg.State.Storage = storage
				keepState, loseCommits := d.preserve("state/1/maps.db")
				if storage == "memory" {
					keepState, loseCommits = snapshot, func() {}
				}
				keepOutcomes, loseLastFlush := d.preserve("outcomes")
				first := server.Typed(func() *plainJobs { return new(plainJobs) }, push)
				d.deploys(1, first, sent(push, "a"), keepState, sent(push, "b"), keepOutcomes)
				loseLastFlush()
				loseCommits()

				if failure := d.deploys(2, extendedJobService(1)); !strings.Contains(failure, `[].At"]`) {
					d.Errorf("got %q, want a stop at the new field", failure)
				}
				if failure := d.deploys(3, extendedJobService(2), sent(push, "c")); failure != "" {
					d.Error(failure)
				}
			})
		})
	}
}
