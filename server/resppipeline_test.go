package server_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
)

// Pipelined reads and writes return the same replies as if they had run sequentially.
func TestInterleavedReadsAndWrites(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s, cfg := open(t, namedCounters, "")
		var all sync.WaitGroup
		for seed := range uint64(4) {
			c := dial(t, cfg)
			all.Go(func() {
				r, counts := rand.New(rand.NewPCG(seed, 1)), map[string]int{}
				for range 40 {
					var sent strings.Builder
					var want []string
					share := r.IntN(11) // the share of writes, in tenths
					for range 1 + r.IntN(300) {
						name := fmt.Sprintf("c%d-%d", seed, r.IntN(3))
						switch n := r.IntN(100); {
						case n == 0:
							sent.WriteString("ping\r\n")
							want = append(want, "+PONG")
						case n == 1:
							sent.WriteString("get\r\n")
							want = append(want, "-ERR wrong number of arguments for 'get' command")
						case n == 2:
							sent.WriteString("multi\r\nget " + name + "\r\nincr " + name + "\r\nexec\r\n")
							want = append(want, "+OK", "+QUEUED", "+QUEUED", "*2", fmt.Sprint(":", counts[name]),
								fmt.Sprint(":", counts[name]+1))
							counts[name]++
						case n%10 < share:
							counts[name]++
							sent.WriteString("incr " + name + "\r\n")
							want = append(want, fmt.Sprint(":", counts[name]))
						default:
							sent.WriteString("get " + name + "\r\n")
							want = append(want, fmt.Sprint(":", counts[name]))
						}
					}
					c.expect(sent.String(), want...)
				}
			})
		}
		all.Wait()
		before := s.Node().Group(1).Status().Applied
		const pairs = 500
		want := make([]string, 0, 2*pairs)
		for i := range pairs {
			want = append(want, fmt.Sprint(":", i+1), fmt.Sprint(":", i+1))
		}
		dial(t, cfg).expect(strings.Repeat("incr n\r\nget n\r\n", pairs), want...)
		if entries := s.Node().Group(1).Status().Applied - before; entries > pairs/2 {
			t.Errorf("%d write-read pairs took %d log entries, want them batched",
				pairs, entries)
		}
	})
}

// An overloaded server rejects some of the writes. Each read must see all earlier writes that were applied, and no later ones.
func TestReadsBetweenRejectedWrites(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		_, cfg := open(t, namedCounters, "[limits]\ninflight_commands = 2\ncommand = \"200B\"\nentry = \"1KiB\"\n")
		var all sync.WaitGroup
		for seed := range uint64(4) {
			c := dial(t, cfg)
			all.Go(func() {
				r, count := rand.New(rand.NewPCG(seed, 2)), 0
				for range 100 {
					writes := make([]bool, 1+r.IntN(60))
					var sent strings.Builder
					for i := range writes {
						writes[i] = r.IntN(2) == 0
						sent.WriteString(map[bool]string{true: "incr", false: "get"}[writes[i]])
						fmt.Fprintf(&sent, " c%d\r\n", seed)
					}
					c.send(sent.String())
					for i, isWrite := range writes {
						reply := c.line()
						if strings.HasPrefix(reply, "-OVERLOADED") {
							continue
						}
						if isWrite {
							count++
						}
						if want := fmt.Sprint(":", count); reply != want {
							t.Errorf("command %d of %v: got %q, want %q", i, writes, reply, want)
							return
						}
					}
				}
			})
		}
		all.Wait()
	})
}

// shelf is a counter with a slow read, and a read with a large response.
type shelf struct{ counter }

var largeReadResult = strings.Repeat("x", 1<<20)

func (s *shelf) Query(command server.Command) (any, error) {
	switch command.Name() {
	case "slow":
		time.Sleep(30 * time.Millisecond)
	case "large":
		return largeReadResult, nil
	}
	return s.n, nil
}

func shelfService() server.Service {
	return server.RESP(new(shelf), server.Write("incr", 1), server.Read("get", 1), server.Read("slow", 1),
		server.Read("large", 1))
}

// Slow reads between pipelined writes must stay out of the log, where they would delay all members.
func TestSlowReadsBetweenWrites(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s, cfg := open(t, shelfService, "")
		c := dial(t, cfg)
		c.expect("get\r\n", ":0")
		before := s.Node().Group(1).Status().Applied
		c.expect(strings.Repeat("incr\r\nslow\r\n", 4), ":1", ":1", ":2", ":2", ":3", ":3", ":4", ":4")
		if entries := s.Node().Group(1).Status().Applied - before; entries < 4 {
			t.Errorf("4 writes with slow reads in between took %d entries, so the reads went into the log", entries)
		}
	})
}

// After many small reads, the client pipelines large reads between writes. Their responses exceed the size limit of one transaction.
func TestLargeReadsBetweenWrites(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		_, cfg := open(t, shelfService, "")
		c := dial(t, cfg)
		c.expect("get\r\n", ":0") // waits until the node serves
		c.expect("large\r\n", "$1048576")
		c.line()
		c.expect(strings.Repeat("get\r\n", 500), slices.Repeat([]string{":0"}, 500)...)
		const pairs = 60
		c.send(strings.Repeat("incr\r\nlarge\r\n", pairs))
		for i := range pairs {
			if count, size := c.line(), c.line(); count != fmt.Sprint(":", i+1) || size != "$1048576" {
				t.Fatalf("write and read %d: %s, %s", i+1, count, size)
			}
			c.line()
		}
	})
}

// BenchmarkReadsAndWrites pipelines 1,000 reads and 1,000 writes, either grouped or interleaved.
func BenchmarkReadsAndWrites(b *testing.B) {
	const pairs = 1000
	for name, send := range map[string]string{
		"grouped": strings.Repeat("incr n\r\n", pairs) + strings.Repeat("get n\r\n", pairs),
		"in turn": strings.Repeat("incr n\r\nget n\r\n", pairs),
	} {
		b.Run(name, func(b *testing.B) {
			_, cfg := open(b, namedCounters, "")
			c := dial(b, cfg)
			for b.Loop() {
				c.send(send)
				for range 2 * pairs {
					c.line()
				}
			}
			b.ReportMetric(2*pairs*float64(b.N)/b.Elapsed().Seconds(), "commands/s")
		})
	}
}
