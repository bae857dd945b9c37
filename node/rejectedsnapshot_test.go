package node_test

import (
	"errors"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

// strictSum is a sum whose Restore rejects the total 13.
type strictSum struct {
	sum
	panics bool
}

func (s *strictSum) Restore(r io.Reader) error {
	if err := s.sum.Restore(r); err != nil || s.total != 13 {
		return err
	}
	if s.panics {
		panic("unlucky total")
	}
	return errors.New("unlucky total")
}

// addAndSnapshot adds n, and takes a snapshot of the result on one node.
func (c *testCluster) addAndSnapshot(id, n uint64) {
	c.t.Helper()
	c.add(id, n)
	c.agree()
	if _, err := c.groups[id].Snapshot(background(c.t)); err != nil {
		c.t.Fatal(err)
	}
}

// startStrict starts a node with a strictSum, and returns the kinds of the events up to the start of its group.
func (c *testCluster) startStrict(id uint64, machine *strictSum) (kinds []node.EventKind) {
	c.t.Helper()
	events := c.open(id).Subscribe(100)
	defer events.Close()
	g, err := c.nodes[id].StartGroup(1, machine)
	if err != nil {
		c.t.Fatal(err)
	}
	c.groups[id] = g

	_, before := await(c.t, events, node.GroupStarted)
	for _, e := range before {
		kinds = append(kinds, e.Kind)
	}
	return kinds
}

func (c *testCluster) wantRestoreWarning(id uint64, when string, want bool) {
	c.t.Helper()
	text := private.Of(c.nodes[id]).RestoreWarning().Text
	hasPhrase := strings.HasPrefix(text, "Restore rejected an intact snapshot") // 0.13 searches for it
	if (text != "") != want || hasPhrase != want || strings.Contains(text, "unlucky total") != want {
		c.t.Errorf("%s: RestoreWarning() = %q, want a warning with the error = %t", when, text, want)
	}
}

func TestRestoreWarningLastsUntilALaterSnapshotIsLoaded(t *testing.T) {
	for name, panics := range map[string]bool{"error": false, "panic": true} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c := newTestCluster(t, 1, nil)
				c.ready()
				c.addAndSnapshot(1, 5)
				c.addAndSnapshot(1, 8)

				for _, when := range []string{"after the first restart", "after the second restart"} {
					c.stop(1)
					kinds := c.startStrict(1, &strictSum{panics: panics})
					if !slices.Contains(kinds, node.SnapshotFailed) || slices.Contains(kinds, node.CorruptionDetected) {
						t.Errorf("%s: events = %v, want a failed snapshot and no corruption", when, kinds)
					}
					c.wantRestoreWarning(1, when, true)
				}

				c.ready()
				c.addAndSnapshot(1, 1)
				c.wantRestoreWarning(1, "after taking a later snapshot", true)

				c.stop(1)
				c.startStrict(1, &strictSum{panics: panics})
				c.wantRestoreWarning(1, "after loading a later snapshot", false)
			})
		})
	}
}

func TestFallbackSnapshotOutlivesRejectedOnes(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.ready()
		c.addAndSnapshot(1, 5)
		c.addAndSnapshot(1, 8)
		fallback := c.snapshotFiles(1, firstGroup)[0]
		restart := func() {
			c.stop(1)
			c.startStrict(1, new(strictSum))
			c.ready()
		}
		wantFiles := func(count int, hasFallback bool) {
			t.Helper()
			synctest.Wait()
			if files := c.snapshotFiles(1, firstGroup); len(files) != count || (files[0] == fallback) != hasFallback {
				t.Fatalf("snapshots = %v, want %d; with %s: %t", files, count, fallback, hasFallback)
			}
		}

		for range 2 {
			restart()
			for range 3 {
				c.addAndSnapshot(1, 0)
			}
			wantFiles(3, true)
		}

		c.addAndSnapshot(1, 1)
		restart()
		c.addAndSnapshot(1, 1)
		wantFiles(2, false)
	})
}

func TestSnapshotFromTheLeaderEndsTheRestoreWarning(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		c.registered()
		behind := c.follower()
		c.addAndSnapshot(behind, 5)
		c.addAndSnapshot(behind, 8)
		last := c.groups[behind].Status().LastIndex
		c.stop(behind)

		for id, g := range c.groups {
			for g.Status().FirstIndex <= last+1 {
				c.addAndSnapshot(id, 1)
			}
		}
		if kinds := c.startStrict(behind, new(strictSum)); !slices.Contains(kinds, node.SnapshotFailed) {
			t.Fatalf("events = %v, want a failed snapshot", kinds)
		}
		c.agree()
		c.wantRestoreWarning(behind, "after catching up", false)
	})
}

func TestCorruptSnapshotIsNotBlamedOnRestore(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.ready()
		c.addAndSnapshot(1, 5)
		c.addAndSnapshot(1, 8)
		c.stop(1)
		flipMiddle(t, c.snapshotFiles(1, firstGroup)[1])

		if kinds := c.startStrict(1, new(strictSum)); !slices.Contains(kinds, node.CorruptionDetected) {
			t.Errorf("events = %v, want corruption", kinds)
		}
		c.wantRestoreWarning(1, "after a bit flip", false)
	})
}

func TestStartErrorSaysThatRestoreRejectedAllSnapshots(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.ready()
		c.addAndSnapshot(1, 13)
		c.addAndSnapshot(1, 0)
		c.stop(1)

		const want = `unlucky total (Restore rejected an intact snapshot: see "Restore rejected a snapshot" in docs/incidents.md)`
		if _, err := c.open(1).StartGroup(1, new(strictSum)); err == nil || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("StartGroup = %v, want an error that ends with %s", err, want)
		}
	})
}

func TestGroupThatCannotStartHasTheRestoreWarning(t *testing.T) {
	virtual(t, func(t *testing.T) {
		var isFixed atomic.Bool
		c := newTestCluster(t, 1, func(o *node.Options) {
			o.Machines = func(uint64) (statemachine.Machine, error) {
				if isFixed.Load() {
					return new(sum), nil
				}
				return new(strictSum), nil
			}
		})
		c.ready()
		if err := c.nodes[1].CreateGroup(background(t), 5); err != nil {
			t.Fatal(err)
		}
		c.everywhere(5, true)
		c.groups[1] = c.nodes[1].Group(5)
		c.ready()
		c.addAndSnapshot(1, 13)
		c.stop(1)

		c.start(1)
		c.ready()
		synctest.Wait()
		if c.nodes[1].StartErrors()[5] == nil {
			t.Fatal("group 5 has no start error")
		}
		c.wantRestoreWarning(1, "while the group cannot start", true)

		isFixed.Store(true)
		time.Sleep(time.Minute) // virtual; the node retries the start
		c.wantRestoreWarning(1, "after the group has started", false)
	})
}
