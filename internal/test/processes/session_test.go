package processes_test

import (
	"context"
	"sync"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
)

// openSession opens a session with a client of its own, which ends with the test.
func openSession(t *testing.T, nodes []*proctest.Node) *client.Session {
	t.Helper()
	var addresses []string
	for _, n := range nodes {
		addresses = append(addresses, n.Client)
	}
	cl, err := client.Open(client.Options{Addresses: addresses, Timeout: waittest.Max})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cl.Close() })
	session, err := cl.OpenSession(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return session
}

// TestSessionIsExactlyOnceThroughKills increments in one session from several goroutines while the
// leader is killed with SIGKILL again and again: every increment is answered, and no two answers
// are the same number, which is what one that was applied twice would make of it.
func TestSessionIsExactlyOnceThroughKills(t *testing.T) {
	t.Parallel()
	c := proctest.New(t, proctest.Self(t), 3, "[snapshot]\nentries = 200\n")
	c.StartAll()
	c.Ready()
	session := openSession(t, c.Nodes)
	ctx, stop := context.WithCancel(t.Context())
	var seen sync.Map
	var mu sync.Mutex
	answered := 0
	var writers sync.WaitGroup
	for range 8 {
		writers.Go(func() {
			for ctx.Err() == nil {
				r, err := session.Do(t.Context(), client.Command("incr"))
				if err != nil {
					t.Errorf("an increment ended with %v", err)
					return
				}
				if _, twice := seen.LoadOrStore(string(r.Answer), true); twice {
					t.Errorf("two increments were answered with %q", r.Answer)
				}
				mu.Lock()
				answered++
				mu.Unlock()
			}
		})
	}
	count := func() int {
		mu.Lock()
		defer mu.Unlock()
		return answered
	}
	for range 3 {
		before := count()
		c.Await("increments go on", func() bool {
			return count() > before+50
		})
		leader := c.AwaitLeader()
		c.Kill(leader)
		during := count()
		c.Await("increments go on without it", func() bool {
			return count() > during+50
		})
		c.Start(leader)
	}
	stop()
	writers.Wait()
	if got, want := agree(t, c), int64(count()); got != want {
		t.Errorf("the counter is %d, want %d", got, want)
	}
}
