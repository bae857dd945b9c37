package queue_test

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/example/queue/queue"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
)

// All times in this file are those of the virtual clock.

// startWorker runs a worker until the test ends or kill is called. Each job takes jobTime, and is reported to begun.
func startWorker(t *testing.T, c *client.Client, leaseTime, jobTime time.Duration, begun chan<- begunJob) (kill func()) {
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		err := queue.Work(ctx, c, leaseTime, func(ctx context.Context, lease queue.Lease) error {
			begun <- begunJob{lease, ctx}
			select {
			case <-time.After(jobTime):
				return nil
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		})
		if ctx.Err() == nil {
			t.Errorf("the worker has ended: %v", err)
		}
	}()
	kill = func() { cancel(); <-ended }
	t.Cleanup(kill)
	return kill
}

type begunJob struct {
	queue.Lease
	ctx context.Context
}

func receive[T any](t *testing.T, from <-chan T, within time.Duration) (value T) {
	t.Helper()
	select {
	case value = <-from:
	case <-time.After(within):
		t.Fatalf("nothing has happened for %v", within)
	}
	return value
}

func submit(t *testing.T, c *client.Client, jobs int) {
	t.Helper()
	for i := range jobs {
		call(t, c, queue.Submit, queue.SubmitArgs{Job: strconv.Itoa(i)}, nil)
	}
}

// awaitFinished waits until all jobs are finished.
func awaitFinished(t *testing.T, c *client.Client) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	for size, err := range queue.Size.Watch(ctx, c, struct{}{}) {
		if err == nil && size == 0 {
			return
		}
	}
	t.Fatal("jobs are left")
}

func TestJobsAreDoneOnceWhileLeadersDie(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		const jobs = 60
		cluster, begun := servertest.Start(t, service(), 3), make(chan begunJob, 2*jobs)
		c := cluster.Client(nettest.Dialer(t))
		submit(t, c, jobs)
		for range 3 {
			startWorker(t, cluster.Client(nettest.Dialer(t)), time.Hour, time.Millisecond, begun)
		}
		seen := map[uint64]bool{}
		for n := range jobs {
			job := receive(t, begun, time.Minute)
			if seen[job.ID] {
				t.Errorf("job %d is begun twice", job.ID)
			}
			seen[job.ID] = true
			if n%15 == 5 {
				if i := slices.IndexFunc(cluster.Servers, (*server.Server).IsLeader); i >= 0 {
					cluster.Kill(i)
					cluster.Restart(i)
				}
			}
		}
		awaitFinished(t, c)
	})
}

// lossyDialer makes connections that break now and then, with an answer that has arrived.
type lossyDialer struct {
	client.Dialer
	reads atomic.Int64
}

type lossyConn struct {
	net.Conn
	reads *atomic.Int64
}

func (d *lossyDialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := d.Dialer.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return lossyConn{conn, &d.reads}, nil
}

func (c lossyConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if count := c.reads.Add(1); err == nil && (count%13 == 0 || count%17 == 0) { // uneven gaps hit every kind of answer
		return 0, errors.Join(io.ErrUnexpectedEOF, c.Close())
	}
	return n, err
}

func TestLostAnswerTakesNoSecondJob(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		const jobs = 40
		cluster, begun := servertest.Start(t, service(), 1), make(chan begunJob, jobs)
		c := cluster.Client(nettest.Dialer(t))
		submit(t, c, jobs)
		startWorker(t, cluster.Client(&lossyDialer{Dialer: nettest.Dialer(t)}), time.Hour, 0, begun)
		for id := range uint64(jobs) {
			if job := receive(t, begun, time.Minute); job.ID != id+1 {
				t.Fatalf("got job %d, want %d", job.ID, id+1)
			}
		}
		awaitFinished(t, c)
	})
}

func TestDeadWorkersJobGoesToAnother(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		cluster, begun := servertest.Start(t, service(), 3), make(chan begunJob, 10)
		c := cluster.Client(nettest.Dialer(t))
		kill := startWorker(t, c, 3*time.Second, time.Hour, begun)
		submit(t, c, 1)
		first := receive(t, begun, time.Second)
		startWorker(t, c, 3*time.Second, time.Second, begun)
		if time.Sleep(10 * time.Second); len(begun) > 0 {
			t.Fatal("a worker that lives has lost its job")
		}
		kill()
		if second := receive(t, begun, 4*time.Second); second.ID != first.ID || second.Token <= first.Token {
			t.Errorf("%+v after %+v, want the same job with a greater token", second.Lease, first.Lease)
		}
		call(t, c, queue.Finish, queue.FinishArgs{Token: first.Token}, queue.ErrLost)
		awaitFinished(t, c)
	})
}

// One worker is busy and one is idle when the cluster goes down, for longer than the lease and than the Timeout of their client.
func TestWorkersOutlastAnOutage(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		cluster, begun := servertest.Start(t, service(), 1), make(chan begunJob, 10)
		c := cluster.Client(nettest.Dialer(t))
		for range 2 {
			startWorker(t, c, 3*time.Second, time.Hour, begun)
		}
		submit(t, c, 1)
		busy := receive(t, begun, time.Second)
		time.Sleep(time.Second / 2)
		cluster.Kill(0)
		receive(t, busy.ctx.Done(), time.Until(busy.Until)+time.Millisecond)
		time.Sleep(time.Minute)
		cluster.Restart(0)
		submit(t, c, 1)
		time.Sleep(30 * time.Second)
		running := 0
		for len(begun) > 0 {
			if (<-begun).ctx.Err() == nil {
				running++
			}
		}
		if running != 2 {
			t.Errorf("%d jobs run, want 2", running)
		}
	})
}

func TestWorkerStopsWhenItsRenewalIsRefused(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c, begun := servertest.Start(t, service(), 1).Client(nettest.Dialer(t)), make(chan begunJob, 10)
		startWorker(t, c, 9*time.Second, time.Hour, begun)
		submit(t, c, 1)
		job := receive(t, begun, time.Second)
		call(t, c, queue.Finish, queue.FinishArgs{Token: job.Token}, nil)
		receive(t, job.ctx.Done(), 4*time.Second)
	})
}

func TestIdleWorkerWritesNothingAndOutlastsItsSession(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		cluster, begun := servertest.Start(t, service(), 1), make(chan begunJob, 10)
		c, group := cluster.Client(nettest.Dialer(t)), cluster.Servers[0].Node().Group(1)
		startWorker(t, c, time.Minute, 0, begun)
		time.Sleep(10 * time.Second)
		before := group.Status().LastIndex
		time.Sleep(61 * time.Minute)
		if after := group.Status().LastIndex; after != before {
			t.Errorf("the log has grown from %d to %d", before, after)
		}
		submit(t, c, 1)
		receive(t, begun, 100*time.Millisecond)
		awaitFinished(t, c)
	})
}
