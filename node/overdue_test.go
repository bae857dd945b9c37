package node_test

import (
	"testing"
	"time"

	"github.com/connectraft/connect/node"
)

// overdueSum has a deadline for which no tick arrives, as on a full disk.
type overdueSum struct{ sum }

func (*overdueSum) FirstDeadline() (time.Time, uint64) { return time.Unix(1, 0), 0 }

func TestWaitForAnOverdueTickIsLimited(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.ready()
		c.stop(1)
		g, err := c.open(1).StartGroup(1, new(overdueSum))
		if err != nil {
			t.Fatal(err)
		}
		c.groups[1] = g
		c.ready()
		time.Sleep(time.Minute) // virtual; the group quiesces

		for _, level := range []node.ReadLevel{node.Stale(0), node.Linearizable} {
			for _, want := range []time.Duration{3 * time.Second, 0} {
				start := time.Now()
				if err := g.CatchUp(background(t)); err != nil {
					t.Fatal(err)
				}
				if took := time.Since(start); took > time.Second {
					t.Errorf("a read barrier took %v, want no wait", took)
				}

				time.Sleep(time.Minute)
				start = time.Now()
				_, err := g.Read(background(t), nil, level)
				if took := time.Since(start).Round(time.Second); err != nil || took != want {
					t.Errorf("a read at %v returned %v after %v, want %v", level, err, took, want)
				}
			}
		}
	})
}
