package main

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/resptest"
	"github.com/connectraft/connect/internal/test/servertest"
)

// streamClient is a connection to a cluster on a virtual clock.
type streamClient struct {
	t *testing.T
	*resptest.Conn
}

// withStreamClients runs a test with three nodes. start sends commands to a node on a new connection, and returns once they complete
// or block.
func withStreamClients(t *testing.T, test func(c *servertest.Cluster, start func(node int, commands string) *streamClient)) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		cluster := servertest.Start(t, service(), 3)
		test(cluster, func(node int, commands string) *streamClient {
			conn, err := nettest.Dial(t, cluster.Servers[node].ClientAddr().String())
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = conn.Close() })
			c := &streamClient{t, resptest.New(conn)}
			if _, err := io.WriteString(conn, strings.ReplaceAll(commands+"; ", "; ", "\r\n")); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			return c
		})
	})
}

// expect reads response lines, and compares them with the space-separated lines.
func (c *streamClient) expect(lines string) {
	c.t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(time.Minute)) // the read reports a closed connection
	got := make([]byte, 0, len(lines))
	for len(got) < len(lines) {
		line, err := c.In.ReadString('\n')
		if got = fmt.Appendf(got, "%s ", strings.TrimSpace(line)); err != nil {
			c.t.Fatalf("got %q, %v; want %q", got, err, lines)
		}
	}
	if string(got) != lines+" " {
		c.t.Errorf("got %q, want %q", got, lines)
	}
}

// entryLines returns the RESP lines of an entry with field f and value v.
func entryLines(id string) string { return fmt.Sprintf(" *2 $%d %s *2 $1 f $1 v", len(id), id) }

func TestBlockingXreadReturnsOnlyNewEntries(t *testing.T) {
	withStreamClients(t, func(_ *servertest.Cluster, start func(int, string) *streamClient) {
		start(0, "xadd s 1 f v")
		first, second := start(1, "xread block 0 streams other s $ $"), start(2, "hello 3; xread block 0 count 1 streams s $")
		start(0, "xdel s 1; xadd s 1 f v")
		start(0, "multi; xadd s 2 f v; xadd s 3 f v; xread block 0 streams s $; exec").
			expect("+OK +QUEUED +QUEUED +QUEUED *3 $3 2-0 $3 3-0 *-1")
		first.expect("*1 *2 $1 s *2" + entryLines("2-0") + entryLines("3-0"))
		for line := ""; line != "%1\r\n"; { // the response to HELLO is a longer map
			var err error
			if line, err = second.In.ReadString('\n'); err != nil {
				second.t.Fatal(err)
			}
		}
		second.expect("$1 s *1" + entryLines("2-0"))

		blocked := start(1, "xread block 0 streams s $")
		start(0, "set s text")
		start(0, "del s; xadd s 3 f v")
		start(0, "xadd s 4 f v")
		blocked.expect("*1 *2 $1 s *1" + entryLines("4-0"))
		start(2, "xread block 1500 streams s $").expect("*-1")
	})
}

func TestBlockingXreadgroup(t *testing.T) {
	withStreamClients(t, func(cluster *servertest.Cluster, start func(int, string) *streamClient) {
		start(0, "xreadgroup group g ann streams s >").expect("-NOGROUP No such key 's' or consumer group 'g' in XREADGROUP with GROUP option")
		start(0, "xgroup create s g $ mkstream; xgroup create s h $")
		var all []*streamClient
		for i := range 10 {
			all = append(all, start(1, fmt.Sprintf("xreadgroup group g c%d block 0 streams s >", i)))
		}
		otherGroup := start(2, "xreadgroup group h ann block 0 streams s >")
		applied := func() uint64 { return cluster.Servers[0].Node().Group(1).Status().Applied }
		before := applied()
		start(0, "xadd s 1 f v")
		all[0].expect("*1 *2 $1 s *1" + entryLines("1-0"))
		otherGroup.expect("*1 *2 $1 s *1" + entryLines("1-0"))
		if n := applied() - before; n > 4 { // XADD, two deliveries, and one attempt that finds nothing
			t.Errorf("XADD with ten blocked consumers applied %d log entries, want at most 4", n)
		}
		start(0, "xgroup setid s g 0")
		all[1].expect("*1 *2 $1 s *1" + entryLines("1-0"))

		otherGroup = start(2, "xreadgroup group h ann block 0 streams s >")
		start(0, "xgroup destroy s g")
		for _, c := range all[2:] {
			c.expect("-" + errGroupGone.Error())
		}
		start(0, "del s")
		otherGroup.expect("-" + errStreamGone.Error())
	})
}
