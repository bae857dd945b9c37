package node_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

// twoCounters is a Durable whose commands increment A and then B, so a commit in the middle of Apply makes them differ.
type twoCounters struct {
	A, B    byte
	Records map[string][]byte

	path    string
	freezes bool
	// hook runs in the named method.
	hook func(method string)
}

var _ statemachine.Durable = (*twoCounters)(nil)

func (m *twoCounters) Apply(statemachine.Meta, []byte) ([]byte, error) {
	m.A++
	m.hook("Apply")
	m.B++
	return nil, nil
}

func (m *twoCounters) Quick(query []byte) bool { return len(query) == 0 }

func (m *twoCounters) Query([]byte) ([]byte, error) {
	m.hook("Query")
	return []byte{m.A, m.B}, nil
}

func (m *twoCounters) View() func([]byte) ([]byte, error) {
	m.hook("View")
	return (&twoCounters{A: m.A, B: m.B, hook: func(string) { m.hook("QueryOfView") }}).Query
}

func (m *twoCounters) Snapshot(w io.Writer) error {
	m.hook("Snapshot")
	_, err := w.Write([]byte{m.A, m.B})
	return err
}

func (m *twoCounters) Freeze() func(io.Writer) error {
	if !m.freezes {
		return nil
	}
	return (&twoCounters{A: m.A, B: m.B, hook: func(string) { m.hook("Freeze") }}).Snapshot
}

func (m *twoCounters) Restore(r io.Reader) error {
	var b [2]byte
	_, err := io.ReadFull(r, b[:])
	clear(m.Records)
	m.A = b[0]
	m.hook("Restore")
	m.B = b[1]
	return err
}

func (m *twoCounters) Open(dir string) (records []statemachine.Record, _ error) {
	m.hook("Open")
	m.path, m.Records = filepath.Join(dir, "counters"), map[string][]byte{}
	content, err := os.ReadFile(m.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}

	err = errors.Join(err, json.Unmarshal(content, m))
	for key, value := range m.Records {
		records = append(records, statemachine.Record{Key: []byte(key), Value: value})
	}
	return records, err
}

func (m *twoCounters) Commit(changed []statemachine.Record) error {
	m.hook("Commit")
	for _, r := range changed {
		m.Records[string(r.Key)] = r.Value
	}
	maps.DeleteFunc(m.Records, func(_ string, value []byte) bool { return value == nil })

	content, err := json.Marshal(m)
	return errors.Join(err, os.WriteFile(m.path, content, 0o600))
}

func (m *twoCounters) Close() error {
	m.hook("Close")
	return nil
}

// startCounters starts m as group 2 of a node.
func (c *testCluster) startCounters(id uint64, m *twoCounters) *node.Group {
	c.t.Helper()
	g, err := c.nodes[id].StartGroup(2, m)
	if err != nil {
		c.t.Fatal(err)
	}
	return g
}

// increment waits until g is ready, and proposes count commands, each in its own entry.
func increment(t *testing.T, g *node.Group, count int) {
	t.Helper()
	if err := g.WaitReady(background(t)); err != nil {
		t.Fatal(err)
	}
	for range count {
		if _, err := g.Propose(background(t), nil); err != nil {
			t.Fatal(err)
		}
	}
}

// wantCountersAfterRestart restarts a node with a correct machine, and checks its state.
func (c *testCluster) wantCountersAfterRestart(id uint64, want byte) {
	c.t.Helper()
	c.stop(id)
	c.start(id)
	g := c.startCounters(id, &twoCounters{hook: func(string) {}})
	increment(c.t, g, 0)
	if r, err := g.Read(background(c.t), nil, node.Linearizable); err != nil || r.Answer[0] != want || r.Answer[1] != want {
		c.t.Errorf("after a restart: got %v, %v; want %d twice", r.Answer, err, want)
	}
}

func TestClosedNodeIsNeitherReadyNorLeader(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.ready()
		g := c.groups[1]
		c.stop(1)
		if err := g.Ready(); !errors.Is(err, node.ErrClosed) || g.IsLeader() {
			t.Errorf("Ready() = %v, IsLeader() = %v; want ErrClosed and false", err, g.IsLeader())
		}
	})
}

func TestCloseStopsAReplayBetweenEntries(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		m := &twoCounters{hook: func(string) {}}
		increment(t, c.startCounters(1, m), 50)
		c.stop(1)
		if err := os.Remove(m.path); err != nil { // so the whole log is replayed
			t.Fatal(err)
		}

		reached, resume := make(chan struct{}), make(chan struct{})
		m = &twoCounters{hook: func(method string) {
			if method == "Apply" && m.A == 10 {
				close(reached)
				<-resume
			}
		}}
		c.start(1)
		g := c.startCounters(1, m)
		<-reached
		closed := make(chan error)
		go func() { closed <- c.nodes[1].Close() }()
		synctest.Wait()
		close(resume)
		if err := <-closed; err != nil || g.Status().Failed != "" {
			t.Errorf("Close() = %v, and the group's failure is %q", err, g.Status().Failed)
		}

		stored := twoCounters{hook: func(string) {}}
		if _, err := stored.Open(filepath.Dir(m.path)); err != nil || stored.A != 10 || stored.B != 10 {
			t.Errorf("Close committed %d and %d (%v), want 10 twice", stored.A, stored.B, err)
		}
		c.wantCountersAfterRestart(1, 50)
	})
}

// exitingIn returns a machine that calls runtime.Goexit in a method.
func exitingIn(method string) *twoCounters {
	return &twoCounters{freezes: method == "Freeze", hook: func(called string) {
		if called == method {
			runtime.Goexit()
		}
	}}
}

func (c *testCluster) awaitGoexit(id uint64) {
	c.t.Helper()
	c.within("the group fails", func() bool {
		g := c.nodes[id].Group(2)
		return g != nil && strings.Contains(g.Status().Failed, "runtime.Goexit")
	})
}

func TestGoexitFailsTheGroup(t *testing.T) {
	t.Parallel()
	for _, method := range []string{"Apply", "Query", "View", "QueryOfView", "Commit", "Snapshot", "Freeze"} {
		t.Run(method, virtually(func(t *testing.T) {
			c, ctx, m := newTestCluster(t, 1, nil), background(t), exitingIn(method)
			var isEnabled atomic.Bool
			exit := m.hook
			m.hook = func(called string) {
				if isEnabled.Load() {
					exit(called)
				}
			}
			g, want := c.startCounters(1, m), byte(3)
			increment(t, g, 3)
			isEnabled.Store(true)

			var err error
			switch method {
			case "Apply":
				_, err = g.Propose(ctx, nil)
				want++ // the entry is committed
			case "Query":
				_, err = g.Read(ctx, nil, node.Linearizable)
			case "View", "QueryOfView", "Commit":
				_, err = g.Read(ctx, []byte("slow"), node.Linearizable)
			default:
				_, err = g.OpenSnapshot(ctx)
			}
			if err == nil || ctx.Err() != nil {
				t.Errorf("got %v, want an error before the timeout", err)
			}

			c.awaitGoexit(1)
			c.add(1, 1) // other groups continue
			c.wantCountersAfterRestart(1, want)
		}))
	}
}

func TestGoexitInRestoreFailsTheGroup(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		g := c.startCounters(1, &twoCounters{hook: func(string) {}})
		increment(t, g, 3)
		learn := node.Change{Learn: []node.Member{c.join(2)}}
		c.change(1, learn)
		c.startCounters(2, exitingIn("Restore"))
		_, _ = g.ChangeMembership(background(t), learn, nil) // the learner may not catch up

		c.awaitGoexit(2)
		c.wantCountersAfterRestart(2, 3)
	})
}

func TestGoexitAtStartupFailsTheGroup(t *testing.T) {
	t.Parallel()
	t.Run("StartGroup", virtually(func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		go func() { _, _ = c.nodes[1].StartGroup(2, exitingIn("Open")) }()
		c.awaitGoexit(1)
	}))
	t.Run("deferred", virtually(func(t *testing.T) {
		c := newTestCluster(t, 2, nil)
		c.ready()
		c.startCounters(1, exitingIn("Commit"))
		c.awaitGoexit(1)
	}))
	t.Run("CreateGroup", virtually(func(t *testing.T) {
		c := newTestCluster(t, 1, func(o *node.Options) {
			o.Machines = func(uint64) (statemachine.Machine, error) { return exitingIn("Open"), nil }
		})
		if err := c.nodes[1].CreateGroup(background(t), 2); err == nil || !strings.Contains(err.Error(), "runtime.Goexit") {
			t.Errorf("got %v, want an error that names runtime.Goexit", err)
		}
		_ = c.nodes[1].RemoveGroup(background(t), 2) // may still report the failed start
		c.everywhere(2, false)
	}))
}

func TestCloseFinishesIfTheMachineDoesNotReturn(t *testing.T) {
	t.Parallel()
	for cause, exit := range map[string]func(){"Goexit": runtime.Goexit, "broken": func() { panic("broken") }} {
		for _, method := range []string{"Commit", "Close"} {
			t.Run(cause+method, virtually(func(t *testing.T) {
				c := newTestCluster(t, 1, nil)
				var isClosing atomic.Bool
				g := c.startCounters(1, &twoCounters{hook: func(called string) {
					if called == method && isClosing.Load() {
						exit()
					}
				}})
				increment(t, g, 3)

				isClosing.Store(true)
				err := c.nodes[1].Close()
				if report := fmt.Sprint(err, g.Status().Failed); !strings.Contains(report, cause) {
					t.Errorf("Close and the status report %q, want %q", report, cause)
				}
				c.open(1)
				c.wantCountersAfterRestart(1, 3)
			}))
		}
	}
}
