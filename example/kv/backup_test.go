package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
)

// incrementer increments a key in a session until it is stopped, and stores the last response.
type incrementer struct {
	session *client.Session
	last    atomic.Int64
	cancel  context.CancelFunc
	ended   chan error
}

func startIncrementer(t *testing.T, c *proctest.Cluster) *incrementer {
	t.Helper()
	var addresses []string
	for _, n := range c.Nodes {
		addresses = append(addresses, n.Client)
	}
	// A command stays in flight during the restore, which takes many fsyncs.
	cl, err := client.Open(client.Options{Addresses: addresses, Timeout: waittest.Max})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cl.Close() })
	w := &incrementer{ended: make(chan error, 1)}
	if w.session, err = cl.OpenSession(t.Context()); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	w.cancel = cancel
	go func() {
		var err error
		for ctx.Err() == nil && err == nil {
			err = w.increment(t.Context())
		}
		w.ended <- err
	}()
	return w
}

func (w *incrementer) increment(ctx context.Context) error {
	r, err := w.session.Do(ctx, client.Command("incr", "count"))
	if err != nil {
		return err
	}
	response, err := r.Value()
	n, isNumber := response.(int64)
	if err == nil && !isNumber {
		err = fmt.Errorf("incr returned %v, want an integer", response)
	}
	w.last.Store(n)
	return err
}

func (w *incrementer) stop(t *testing.T) {
	t.Helper()
	w.cancel()
	if err := <-w.ended; err != nil {
		t.Fatal(err)
	}
}

// A backup is taken while clients write, and restored after every data directory is lost. All writes acknowledged before the backup
// must be present in every group, and sessions must remain valid.
func TestRestoreAfterTotalDataLoss(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	o := proctest.NewOperator(t, "../../cmd/connect")
	c := proctest.New(t, proctest.Self(t), 3, "[snapshot]\nentries = 500\n")
	c.StartAll()
	c.Ready()
	o.Run("group create 2 40 --admin", c.Nodes[0].Admin)
	in(t, c.Nodes[0], 2, "set name second")
	in(t, c.Nodes[1], 40, "set name fortieth")
	in(t, c.Nodes[1], 1, "set large "+strings.Repeat("x", 50_000))
	writer := startIncrementer(t, c)
	c.Await("the client writes", func() bool { return writer.last.Load() > 100 })

	file := filepath.Join(c.Dir, "all.backup")
	before := writer.last.Load()
	o.Run("group create 5 --admin", c.Nodes[0].Admin) // the other nodes may not have started it yet
	o.Run("backup --output", file, "--admin", c.Nodes[1].Admin)
	after := writer.last.Load()
	c.Await("the client continues to write", func() bool { return writer.last.Load() > after+10 })
	writer.stop(t)
	o.Run("backup verify", file)

	third := c.Nodes[2]
	old := third.Dir + ".old"
	c.Kill(third)
	if err := os.Rename(third.Dir, old); err != nil {
		t.Fatal(err)
	}
	c.Restore(o, file)
	if err := writer.increment(t.Context()); err != nil {
		t.Errorf("the session did not survive the restore: %v", err)
	}
	if got := writer.last.Load() - 1; got < before || got > after+1 {
		t.Errorf("restored %d increments; %d were acknowledged before the backup, and %d after it", got, before,
			after)
	}
	in(t, c.Nodes[1], 5, "set name fifth")
	for group, name := range map[int]string{2: "second", 40: "fortieth"} {
		for _, n := range c.Nodes {
			if got := in(t, n, group, "strlen name")[0]; got != fmt.Sprintf(":%d", len(name)) {
				t.Errorf("group %d on node %d: strlen name = %s, want %d", group, n.ID, got, len(name))
			}
		}
	}
	if got := in(t, c.Nodes[2], 1, "strlen large")[0]; got != ":50000" {
		t.Errorf("strlen large = %s, want 50000", got)
	}
	o.Run("group create 3 --admin", c.Nodes[0].Admin) // the catalog still works
	in(t, third, 3, "set name third")

	// A member of the old cluster has the same peer addresses and a longer log.
	c.Kill(third)
	third.Dir = old
	c.Start(third)
	c.Await("the old member is rejected", func() bool {
		output, err := os.ReadFile(third.Log)
		return err == nil && strings.Contains(string(output), "was restored or recovered without node 3")
	})
	in(t, c.Nodes[0], 1, "set still there")
}
