package internal_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// crowd is a cluster with many waiters, each of which takes one job.
type crowd struct {
	*cluster
	take        *statemachine.Command[*queues, takeArgs, int]
	evaluations atomic.Int64
	waiting     sync.WaitGroup
	// served receives the number of each waiter that has taken a job.
	served chan int
}

// startCrowd starts a cluster without waiters. Unless hasKey is set, those of all queues compete.
func startCrowd(t testing.TB, storage string, hasKey bool) *crowd {
	c := &crowd{served: make(chan int, 10_000)}
	c.take = statemachine.Write("take", func(s *queues, _ statemachine.Meta, a takeArgs) (int, error) {
		if s.Jobs.At(a.Queue) == 0 {
			return 0, ErrEmpty
		}
		s.Jobs.Set(a.Queue, s.Jobs.At(a.Queue)-1)
		return 1, nil
	})
	if hasKey {
		c.take.Key("Queue")
	}
	c.take.Waits(ErrEmpty, func(s *queues, a takeArgs) int {
		c.evaluations.Add(1)
		return s.Jobs.At(a.Queue)
	})

	c.cluster = start(t, server.Typed(newQueues, put, c.take), 3, func(cfg *config.Config) { cfg.State.Storage = storage })
	t.Cleanup(c.waiting.Wait)
	return c
}

// join adds a waiter on one of the nodes, and returns once it is in its line.
func (c *crowd) join(ctx context.Context, number int, queue string) {
	c.waiting.Go(func() {
		if _, err := c.take.Await(ctx, c.Servers[number%3], takeArgs{queue, fmt.Sprint(number)}); err == nil {
			c.served <- number
		}
	})
	time.Sleep(10 * time.Millisecond)
}

// pass adds a job, and returns the number of the waiter that takes it.
func (c *crowd) pass(queue string) int {
	c.put(queue)
	select {
	case number := <-c.served:
		return number
	case <-time.After(500 * time.Millisecond): // before the round that follows each confirmation
		c.t.Fatalf("no waiter has taken the job of %q", queue)
		return 0
	}
}

// In one queue, each job invalidates all conditions twice: when it arrives, and when it is taken.
func TestJobEvaluatesFewConditions(t *testing.T) {
	const waiters, jobs = 600, 100
	for name, test := range map[string]struct {
		queueOf func(int) string
		most    int64
	}{
		"one queue":     {func(int) string { return "q" }, waiters * jobs},
		"distinct keys": {func(i int) string { return fmt.Sprint(i) }, 3 * jobs},
	} {
		t.Run(name, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				c := startCrowd(t, "memory", true)
				for i := range waiters {
					c.join(t.Context(), i, test.queueOf(i))
				}

				c.evaluations.Store(0)
				for i := range jobs {
					if number := c.pass(test.queueOf(i)); number != i {
						t.Fatalf("waiter %d has taken job %d", number, i)
					}
				}
				got := c.evaluations.Load()
				if t.Logf("%d jobs took %d evaluations", jobs, got); got > test.most {
					t.Errorf("want at most %d", test.most)
				}
			})
		})
	}
}

// Each job that the front of the line takes postpones the reads of the others again.
func TestPostponedWaiterOvertakes(t *testing.T) {
	for _, storage := range []string{"memory", "disk"} {
		nettest.Virtual(t, func(t *testing.T) {
			const waiters = 500
			c := startCrowd(t, storage, false)
			for i := range waiters {
				c.join(t.Context(), i, "q")
			}
			c.join(t.Context(), waiters, "rare")
			c.join(t.Context(), waiters+1, "rare")

			for range 50 {
				c.pass("q")
			}
			for i := range 2 {
				if number := c.pass("rare"); number != waiters+i {
					t.Errorf("%s: waiter %d has taken the job, want %d", storage, number, waiters+i)
				}
			}
		})
	}
}

func TestNoJobRemainsWhileAWaiterCanTakeIt(t *testing.T) {
	for _, storage := range []string{"memory", "disk"} {
		nettest.Virtual(t, func(t *testing.T) {
			c, random := startCrowd(t, storage, false), rand.New(rand.NewPCG(1, 2))
			lines := make([][]int, 4) // the waiters of each queue, in order
			var cancels []context.CancelFunc
			for number := range 600 {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				queue := random.IntN(len(lines))
				lines[queue], cancels = append(lines[queue], number), append(cancels, cancel)
				c.join(ctx, number, fmt.Sprint(queue))
			}

			for range 20 {
				var want, got []int
				var puts sync.WaitGroup
				for range 1 + random.IntN(12) {
					queue := random.IntN(len(lines))
					first := lines[queue][0]
					lines[queue] = lines[queue][1:]
					if random.IntN(4) == 0 {
						cancels[first]()
						synctest.Wait()
						continue
					}
					want = append(want, first)
					puts.Go(func() {
						time.Sleep(time.Millisecond) // after the cancellations
						c.put(fmt.Sprint(queue))
					})
				}

				puts.Wait()
				time.Sleep(500 * time.Millisecond)
				for len(c.served) > 0 {
					got = append(got, <-c.served)
				}
				slices.Sort(want)
				if slices.Sort(got); !slices.Equal(got, want) {
					t.Fatalf("%s: the waiters %v have taken jobs, want %v", storage, got, want)
				}
			}
		})
	}
}

// BenchmarkQueuesInOneLine passes jobs to the workers of four queues, which compete for turns with each
// other and with a waiter whose queue stays empty. Each producer waits until a job has been taken.
func BenchmarkQueuesInOneLine(b *testing.B) {
	for _, producers := range []int{4, 64} {
		b.Run(fmt.Sprint(producers, " producers"), func(b *testing.B) {
			c := startCrowd(b, "memory", false)
			c.join(b.Context(), 0, "empty")
			for i := range 64 {
				c.waiting.Go(func() {
					for args := (takeArgs{Queue: fmt.Sprint(i % 4)}); ; c.served <- i {
						if _, err := c.take.Await(b.Context(), c.Servers[i%3], args); err != nil {
							return
						}
					}
				})
			}

			var jobs atomic.Int64
			var producing sync.WaitGroup
			b.ResetTimer()
			for i := range producers {
				producing.Go(func() {
					for jobs.Add(1) <= int64(b.N) {
						c.put(fmt.Sprint(i % 4))
						<-c.served
					}
				})
			}
			producing.Wait()
		})
	}
}
