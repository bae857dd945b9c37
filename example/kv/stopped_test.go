package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/resptest"
	"github.com/connectraft/connect/internal/test/waittest"
)

var stopped = flag.Duration("stopped", 2*time.Second,
	"for how long TestStoppedFollower stops a follower")

// TestStoppedFollower stops a follower under full load, as a machine that hangs: its connections stand
// and take nothing. The leader keeps no more for it than its queues may hold, and when it goes on it
// catches up while the load does.
func TestStoppedFollower(t *testing.T) {
	t.Parallel()
	proctest.Long(t)
	const queueBytes = 2 * 64 << 20 // two lanes: transport.Options.QueueBytes
	c := proctest.New(t, proctest.Self(t), 3, "")
	c.StartSteady()
	leader := c.AwaitLeader()
	follower := c.Nodes[leader.ID%3]
	written := load(t, leader.Client)

	if err := follower.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	began, before, most := time.Now(), written.Load(), int64(0)
	c.Await("values are written while a follower stands", func() bool {
		queue := queued(t, leader, follower.ID)
		most = max(most, queue)
		if queue > queueBytes {
			t.Fatalf("%d bytes wait for the stopped node, at most %d may", queue, queueBytes)
		}
		return time.Since(began) >= *stopped && written.Load() > before
	})
	during := written.Load() - before
	target, _ := leader.Status()
	if err := follower.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	began, before = time.Now(), written.Load()
	c.Await("the follower has what was written while it stood", func() bool {
		s, ok := follower.Status()
		return ok && s.Applied >= target.Applied
	})
	t.Logf("%d values written in %v beside the stopped node, at most %d bytes queued for it; it had "+
		"caught up %v later, after %d more values", during, *stopped, most,
		time.Since(began).Round(time.Millisecond), written.Load()-before)
}

// TestClientLeavesAStoppedNode sends a command to a paused node, and closes the connection before the node resumes. Such a client
// retries the command elsewhere, so it must not be applied. A client that has half-closed still gets the response to a read.
func TestClientLeavesAStoppedNode(t *testing.T) {
	fulltest.Only(t)
	if runtime.GOOS != "linux" {
		t.Skip("only on Linux does a node detect that a connection with unread input was closed")
	}
	t.Parallel()
	c := proctest.New(t, proctest.Self(t), 3, "")
	c.StartSteady()
	node := c.Nodes[c.AwaitLeader().ID%3]
	conn, err := net.Dial("tcp", node.Client)
	if err != nil {
		t.Fatal(err)
	}
	waits, err := net.Dial("tcp", node.Client)
	if err != nil {
		t.Fatal(err)
	}
	defer waits.Close()
	stays, err := resptest.Dial(node.Client)
	if err != nil {
		t.Fatal(err)
	}
	defer stays.Close()
	if err := node.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	_, err = conn.Write([]byte("incr n\r\n"))
	if err = errors.Join(err, conn.Close()); err != nil {
		t.Fatal(err)
	}
	_, err = waits.Write([]byte("exists n\r\nincr n\r\n"))
	if err = errors.Join(err, waits.(*net.TCPConn).CloseWrite()); err != nil {
		t.Fatal(err)
	}
	<-time.After(time.Second) // for this long the node stands still
	if err := node.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	if answers, err := io.ReadAll(waits); !strings.HasPrefix(string(answers), ":0\r\n-CLOSED ") || err != nil {
		t.Errorf("a client that waits for answers got %q, %v", answers, err)
	}
	c.Await("the node has dealt with the connection that ended", func() bool {
		size, err := stays.Do("info clients", waittest.Timeout)
		if err != nil || !strings.HasPrefix(size, "$") {
			t.Fatal(size, err)
		}
		length, _ := strconv.Atoi(size[1:])
		text := make([]byte, length+len("\r\n"))
		if _, err := io.ReadFull(stays.In, text); err != nil {
			t.Fatal(err)
		}
		return strings.Contains(string(text), "connected_clients:1\r\n")
	})
	if answer, err := stays.Do("incr n", waittest.Timeout); err != nil || answer != ":1" {
		t.Errorf("%v, %v: want 1, or the command of a client that has left was carried out", answer, err)
	}
}

// load writes values of 1 KiB from many goroutines until the test ends, and counts them.
func load(t *testing.T, address string) *atomic.Int64 {
	t.Helper()
	cl, err := client.Open(client.Options{Addresses: []string{address}})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var writers sync.WaitGroup
	written, value := new(atomic.Int64), strings.Repeat("v", 1<<10)
	for i := range 64 {
		writers.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				key := fmt.Sprintf("key %d %d", i, n%100)
				if _, err := cl.Write(ctx, client.Command("set", key, value)); err == nil {
					written.Add(1)
				}
			}
		})
	}
	t.Cleanup(func() {
		cancel()
		writers.Wait()
		if err := cl.Close(); err != nil {
			t.Error(err)
		}
	})
	return written
}

// queued returns how many bytes wait on a node for a peer.
func queued(t *testing.T, n *proctest.Node, peer uint64) int64 {
	t.Helper()
	var s struct {
		Peers []struct {
			ID         uint64 `json:"id"`
			QueueBytes int64  `json:"queue_bytes"`
		} `json:"peers"`
	}
	code, body := n.Get("/v1/status")
	if code != 200 {
		t.Fatalf("node %d answers %d: %s", n.ID, code, body)
	}
	if err := json.Unmarshal(body, &s); err != nil {
		t.Fatal(err)
	}
	for _, p := range s.Peers {
		if p.ID == peer {
			return p.QueueBytes
		}
	}
	t.Fatalf("node %d knows nothing of node %d", n.ID, peer)
	return 0
}
