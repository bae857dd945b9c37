package processes_test

import (
	"context"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/resptest"
	"github.com/connectraft/connect/internal/test/waittest"
)

// failOver sends the leader SIGSTOP and returns how long the slowest client of the other nodes had to
// wait. Afterwards all nodes serve again.
func failOver(tb testing.TB, c *proctest.Cluster) time.Duration {
	leader := c.AwaitLeader()
	ctx, cancel := context.WithTimeout(tb.Context(), waittest.Max)
	defer cancel()
	var writers []*writer
	for _, n := range c.Nodes {
		if n != leader {
			writers = append(writers, newWriter(respWrites(n)), newWriter(goWrites(tb, n)))
		}
	}
	var running sync.WaitGroup
	for _, w := range writers {
		running.Go(func() { w.run(ctx) })
	}
	for _, w := range writers {
		<-w.warm
	}
	began := time.Now()
	if err := leader.Signal(syscall.SIGSTOP); err != nil {
		tb.Fatal(err)
	}
	for _, w := range writers {
		w.after <- began
	}
	running.Wait()
	if ctx.Err() != nil {
		tb.Fatalf("a client had no answer within %v", waittest.Max)
	}
	var took time.Duration
	for _, w := range writers {
		took = max(took, w.took)
	}
	if leader.Running() {
		if err := leader.Signal(syscall.SIGCONT); err != nil {
			tb.Fatal(err)
		}
	}
	c.StartAll()
	c.Ready()
	return took
}

// writer is a client that writes one command after the other.
type writer struct {
	write func(context.Context) bool // reports whether it was acknowledged
	warm  chan struct{}              // closed when the first write was acknowledged
	after chan time.Time             // takes the moment from which on writes count
	took  time.Duration              // from then to the first answer to a write that began later
}

func newWriter(write func(context.Context) bool) *writer {
	return &writer{write: write, warm: make(chan struct{}), after: make(chan time.Time, 1)}
}

func (w *writer) run(ctx context.Context) {
	for !w.write(ctx) && ctx.Err() == nil {
	}
	close(w.warm)
	var after time.Time
	for ctx.Err() == nil {
		if after.IsZero() {
			select {
			case after = <-w.after:
			default:
			}
		}
		begun := time.Now()
		if w.write(ctx) && !after.IsZero() && begun.After(after) {
			w.took = time.Since(after)
			return
		}
	}
}

// respWrites increments on one connection to a node.
func respWrites(n *proctest.Node) func(context.Context) bool {
	var conn *resptest.Conn
	return func(context.Context) bool {
		if conn == nil {
			var err error
			if conn, err = resptest.Dial(n.Client); err != nil {
				return false
			}
		}
		reply, err := conn.Do("incr", waittest.Timeout)
		if err != nil {
			conn.Close()
			conn = nil
		}
		return err == nil && strings.HasPrefix(reply, ":")
	}
}

// goWrites increments with a Go client that is told of one node.
func goWrites(tb testing.TB, n *proctest.Node) func(context.Context) bool {
	c, err := client.Open(client.Options{Addresses: []string{n.Client}})
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { c.Close() })
	return func(ctx context.Context) bool {
		_, err := c.Write(ctx, client.Command("incr"))
		return err == nil
	}
}

// TestSilentLeaderIsReplaced has the leader stand still while the clients of the other nodes write. They get
// answers although it never goes on. The failover study in bench measures how soon, and TestSilentLeaderIsReplacedSoon in
// internal/engine/raft/replica bounds the election in virtual time.
func TestSilentLeaderIsReplaced(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	c := proctest.New(t, proctest.Self(t), 3, "")
	c.StartAll()
	c.Ready()
	t.Logf("the last client had an answer after %v", failOver(t, c))
}
