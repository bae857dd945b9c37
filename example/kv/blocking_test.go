package main

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/statemachine/smtest"
)

// A blocked command is retried only if its key's version changes, so every command that creates a key must change the version.
func TestCreatingKeyChangesItsVersion(t *testing.T) {
	for _, fill := range []string{"lpush k x", "rename list k", "copy list k", "rpoplpush list k", "blmove list k left left 0",
		"zadd k 1 x", "zunionstore k 1 sorted", "zrangestore k sorted 0 -1"} {
		s := newStore()
		run(s, "rpush list x")
		run(s, "zadd sorted 1 x")
		missing := s.VersionIn(0, "k")
		if run(s, fill); s.VersionIn(0, "k") == missing {
			t.Errorf("%s did not change the key's version", fill)
		}
		if run(s, "flushall"); s.VersionIn(0, "k") != missing {
			t.Errorf("after %s and FLUSHALL, the version differs from that of a missing key", fill)
		}
	}
}

func TestBlockedCommandsSkipKeysOfWrongType(t *testing.T) {
	withStreamClients(t, func(_ *servertest.Cluster, start func(int, string) *streamClient) {
		pop, move := start(1, "blpop a b 0"), start(2, "blmove a target left left 0")
		timed, wrongTarget := start(1, "bzmpop 30 1 a min"), start(2, "brpoplpush c a 0")
		next := start(2, "brpoplpush c d 0")
		start(0, "set a text; blpop a b 0").expect("+OK -" + errWrongType.Error())
		start(0, "rpush b x; rpush c y")
		pop.expect("*2 $1 b $1 x")
		wrongTarget.expect("-" + errWrongType.Error())
		next.expect("$1 y")
		timed.expect("*-1")
		start(0, "rename d a")
		move.expect("$1 y")
	})
}

func TestLongTimeouts(t *testing.T) {
	for timeout, want := range map[string]string{"1e15": "(nil array)", "1e100": "(error) ERR timeout is out of range"} {
		if got := execCommand(t, newMachine(t), recorded, []string{"blpop", "k", timeout}); got != want {
			t.Errorf("%s: got %s, want %s", timeout, got, want)
		}
	}
}

// BenchmarkWaiter measures the time from sending LPUSH to a follower until a blocked BLPOP returns on another node. A follower
// applies the push later than the leader, which delays sending the commit index to piggyback it on the next entry.
func BenchmarkWaiter(b *testing.B) {
	cluster := smtest.NewCluster(b, service(), 3)
	leader := cluster.Leader()
	b.Run("on the leader", func(b *testing.B) { measureWaiter(b, cluster, leader%3+1, leader) })
	b.Run("on a follower", func(b *testing.B) { measureWaiter(b, cluster, leader%3+1, (leader+1)%3+1) })
}

func measureWaiter(b *testing.B, cluster *smtest.Cluster, pushesOn, waitsOn uint64) {
	connect := func(id uint64) (net.Conn, *bufio.Reader) {
		cluster.WaitReady(id)
		conn, err := net.Dial("tcp", cluster.Server(id).ClientAddr().String())
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { _ = conn.Close() })
		return conn, bufio.NewReader(conn)
	}
	send := func(conn net.Conn, command string) {
		if _, err := fmt.Fprintf(conn, "%s\r\n", command); err != nil {
			b.Fatal(err)
		}
	}
	expect := func(in io.Reader, lines ...string) {
		want := strings.Join(lines, "\r\n") + "\r\n"
		got := make([]byte, len(want))
		if _, err := io.ReadFull(in, got); err != nil || string(got) != want {
			b.Fatalf("got %q, %v, want %q", got, err, want)
		}
	}
	pusher, pushed := connect(pushesOn)
	waiter, popped := connect(waitsOn)
	var pushes, pops []time.Duration
	for b.Loop() {
		send(waiter, "blpop jobs 0")
		time.Sleep(20 * time.Millisecond) // let the command block
		sent := time.Now()
		send(pusher, "lpush jobs x")
		expect(pushed, ":1")
		pushes = append(pushes, time.Since(sent))
		expect(popped, "*2", "$4", "jobs", "$1", "x")
		pops = append(pops, time.Since(sent))
	}
	slices.Sort(pushes)
	slices.Sort(pops)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(pushes[len(pushes)/2].Seconds()*1000, "lpush-p50-ms")
	b.ReportMetric(pops[len(pops)/2].Seconds()*1000, "p50-ms")
	b.ReportMetric(pops[len(pops)*99/100].Seconds()*1000, "p99-ms")
}
