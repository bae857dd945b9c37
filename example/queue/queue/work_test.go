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
	"github.com/connectraft/connect/statemachine"
)

// All tests in this file use a virtual clock.

// startWorker runs a worker until the test ends. Each job is sent to started, and takes jobTime.
func startWorker(t *testing.T, c *client.Client, jobTime time.Duration, started chan<- startedJob) {
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		err := queue.Work(ctx, c, func(ctx context.Context, job queue.Job) error {
			started <- startedJob{job, ctx}
			select {
			case <-time.After(jobTime):
				return nil
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		})
		if ctx.Err() == nil && !errors.Is(err, client.ErrClosed) {
			t.Errorf("the worker exited: %v", err)
		}
	}()
	t.Cleanup(func() { cancel(); <-ended })
}

type startedJob struct {
	queue.Job
	ctx context.Context
}

func receive[T any](t *testing.T, from <-chan T, within time.Duration) (value T) {
	t.Helper()
	select {
	case value = <-from:
	case <-time.After(within):
		t.Fatalf("received nothing within %v", within)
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
	t.Fatal("unfinished jobs remain")
}

func TestJobsRunOnceAcrossLeaderKills(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		const jobs = 60
		cluster, started := servertest.Start(t, service(), 3), make(chan startedJob, 2*jobs)
		c := cluster.Client(nettest.Dialer(t))
		submit(t, c, jobs)
		for range 3 {
			startWorker(t, cluster.Client(nettest.Dialer(t)), time.Millisecond, started)
		}
		seen := map[uint64]bool{}
		for n := range jobs {
			job := receive(t, started, time.Minute)
			if seen[job.Key] {
				t.Errorf("job %d was started twice", job.Key)
			}
			seen[job.Key] = true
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

// lossyDialer creates connections that periodically drop a received response and close.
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
	if count := c.reads.Add(1); err == nil && (count%13 == 0 || count%17 == 0) { // uneven gaps hit every kind of response
		return 0, errors.Join(io.ErrUnexpectedEOF, c.Close())
	}
	return n, err
}

func TestLostResponseDoesNotClaimSecondJob(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		const jobs = 40
		cluster, started := servertest.Start(t, service(), 1), make(chan startedJob, jobs)
		c := cluster.Client(nettest.Dialer(t))
		submit(t, c, jobs)
		startWorker(t, cluster.Client(&lossyDialer{Dialer: nettest.Dialer(t)}), 0, started)
		for id := range uint64(jobs) {
			if job := receive(t, started, time.Minute); job.Key != id+1 {
				t.Fatalf("got job %d, want %d", job.Key, id+1)
			}
		}
		awaitFinished(t, c)
	})
}

func TestDeadWorkersJobIsReassigned(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		cluster, started := servertest.Start(t, service(), 3), make(chan startedJob, 10)
		c := cluster.Client(nettest.Dialer(t))
		dying := cluster.Client(nettest.Dialer(t))
		startWorker(t, dying, time.Hour, started)
		submit(t, c, 1)
		first := receive(t, started, time.Second)
		startWorker(t, c, time.Second, started)
		if time.Sleep(time.Minute); len(started) > 0 {
			t.Fatal("a live worker lost its job")
		}
		_ = dying.Close()
		if second := receive(t, started, 11*time.Second); second.Key != first.Key || second.Token <= first.Token {
			t.Errorf("%+v after %+v, want the same job with a greater token", second.Job, first.Job)
		}
		call(t, c, queue.Finish, leaseOf(first.Job), statemachine.ErrNotHeld)
		awaitFinished(t, c)
	})
}

// One worker is busy and one is idle when the cluster goes down, for longer than the lease and than the Timeout of their client.
func TestWorkersSurviveAnOutage(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		cluster, started := servertest.Start(t, service(), 1), make(chan startedJob, 10)
		c := cluster.Client(nettest.Dialer(t))
		for range 2 {
			startWorker(t, c, time.Hour, started)
		}
		submit(t, c, 1)
		busy := receive(t, started, time.Second)
		time.Sleep(time.Second / 2)
		cluster.Kill(0)
		receive(t, busy.ctx.Done(), 7*time.Second)
		time.Sleep(time.Minute)
		cluster.Restart(0)
		submit(t, c, 1)
		time.Sleep(30 * time.Second)
		running := 0
		for len(started) > 0 {
			if (<-started).ctx.Err() == nil {
				running++
			}
		}
		if running != 2 {
			t.Errorf("%d jobs are running, want 2", running)
		}
	})
}

func TestWorkerStopsWhenRenewalIsRejected(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c, started := servertest.Start(t, service(), 1).Client(nettest.Dialer(t)), make(chan startedJob, 10)
		startWorker(t, c, time.Hour, started)
		submit(t, c, 1)
		job := receive(t, started, time.Second)
		call(t, c, queue.Finish, leaseOf(job.Job), nil)
		receive(t, job.ctx.Done(), 4*time.Second)
	})
}

func TestIdleWorkerWritesNothingAndSurvivesSessionExpiry(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		cluster, started := servertest.Start(t, service(), 1), make(chan startedJob, 10)
		c, group := cluster.Client(nettest.Dialer(t)), cluster.Servers[0].Node().Group(1)
		startWorker(t, c, 0, started)
		time.Sleep(10 * time.Second)
		before := group.Status().LastIndex
		time.Sleep(61 * time.Minute)
		if after := group.Status().LastIndex; after != before {
			t.Errorf("LastIndex advanced from %d to %d while the worker was idle, want no change", before, after)
		}
		submit(t, c, 1)
		receive(t, started, 100*time.Millisecond)
		awaitFinished(t, c)
	})
}
