package server_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/relay"
	"github.com/connectraft/connect/internal/test/resptest"
)

var (
	transferRounds = flag.Int("transfer.rounds", 1, "rounds of TestTransfersThatBreak")
	transferMiB    = flag.Int("transfer.mib", 32, "size of the state that they send")
	transferSeed   = flag.Uint64("transfer.seed", 1, "seed of the first round")
)

// transferWait bounds the waits of this test: a large state takes long to write and to load on a busy machine.
const transferWait = 10 * waitMax

// bulkEnvironment has processes that package proctest starts serve a bulk: it starts this binary. Tests that run beside
// each other cannot set that themselves.
func bulkEnvironment() {
	if err := errors.Join(os.Setenv(asProgram, asBulk), os.Setenv(bulkMiB, fmt.Sprint(*transferMiB))); err != nil {
		panic(err)
	}
}

// transferRound is a cluster of one member, which gets a second one by a snapshot that breaks again and again.
type transferRound struct {
	*testing.T
	*proctest.Cluster
	operator         *proctest.Operator
	link             *relay.Relay
	passed           byteCounter // through link, towards the receiver
	sender, receiver *proctest.Node
	random           *rand.Rand
	writes           bool // clients write meanwhile, so that newer snapshots are cut
}

// TestTransfersThatBreak kills the sender and the receiver of a snapshot, and cuts their connections, at random moments.
// Each transfer ends all the same, sends hardly more than the snapshot has, and leaves no file of its own.
func TestTransfersThatBreak(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	operator := proctest.NewOperator(t, "../cmd/connect")
	for i := range *transferRounds {
		seed := *transferSeed + uint64(i)
		t.Run(fmt.Sprintf("seed %d", seed), func(t *testing.T) {
			t.Parallel()
			newTransferRound(t, operator, seed).run()
		})
	}
}

func newTransferRound(t *testing.T, operator *proctest.Operator, seed uint64) *transferRound {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	at := porttest.Addresses(t, 6)
	r := &transferRound{T: t, operator: operator, random: rand.New(rand.NewPCG(seed, 0)), writes: seed%2 == 0}
	count := func(ctx context.Context, dst io.Writer, src io.Reader) {
		relay.Copy(ctx, dst, io.TeeReader(src, &r.passed))
	}
	r.link = relay.Start(nettest.Listen(t), relay.To(nil, at[4], count, relay.Copy))
	t.Cleanup(r.link.Close)
	r.Cluster = proctest.NewWith(t, self, "test", []harness.Member{{Client: at[0], Peer: at[1], Admin: at[2]},
		{Client: at[3], Peer: r.link.Address(), ListenPeer: at[4], Admin: at[5], Join: true}},
		fmt.Sprintf("[snapshot]\nentries = 50\nrate = \"%dMiB\"\n", max(16, *transferMiB/4)))
	r.sender, r.receiver = r.Nodes[0], r.Nodes[1]
	return r
}

func (r *transferRound) run() {
	r.StartAll()
	proctest.Within(r, transferWait, "the first member serves", func() bool { return r.incr() })
	ctx, stop := context.WithCancel(r.Context())
	var work sync.WaitGroup
	defer work.Wait()
	defer stop()
	if r.writes {
		work.Go(func() {
			for ctx.Err() == nil {
				r.incr()
			}
		})
	}
	added := make(chan struct{})
	work.Go(func() {
		defer close(added)
		for ctx.Err() == nil {
			// The command ends when the member that it asks is killed, and goes on when it is given again.
			if code, _ := r.operator.Try("member add", r.receiver.Admin, "--admin", r.sender.Admin); code == 0 {
				return
			}
		}
	})
	breaks, has, sent := 1+r.random.IntN(4), int64(0), int64(0)
	size := int64(*transferMiB) << 20
	for i := range breaks {
		at := size*int64(i)/int64(breaks) + r.random.Int64N(size/int64(breaks))
		proctest.Within(r, transferWait, fmt.Sprintf("%d MiB have arrived", at>>20), func() bool { return r.arrived() > at })
		before := has
		if has, sent = r.breakIt(); has < before {
			r.Errorf("the receiver had %d bytes, and has %d after another break", before, has)
		}
	}
	select {
	case <-added:
	case <-time.After(transferWait):
		r.Fatal("the member is not added")
	}
	stop() // else there is always a snapshot that is being cut
	work.Wait()
	r.end(sent, has)
}

// breakIt ends the transfer in one of three ways, and returns how much of it has arrived and how much was sent. A sender
// that has newer snapshots after its restart sends another file, so it is spared then.
func (r *transferRound) breakIt() (has, sent int64) {
	measure := func() { has, sent = r.arrived(), r.passed.Load() }
	ways := 3
	if r.writes {
		ways = 2
	}
	at := r.arrived() >> 20
	switch r.random.IntN(ways) {
	case 0:
		r.Logf("at %d MiB the connection is cut", at)
		r.link.Disconnect()
		measure()
	case 1:
		r.Logf("at %d MiB the receiver is killed", at)
		r.Kill(r.receiver)
		measure()
		r.Start(r.receiver)
	case 2:
		r.Logf("at %d MiB the sender is killed", at)
		r.Kill(r.sender)
		measure()
		r.Start(r.sender)
	}
	return has, sent
}

// arrived returns how much of the snapshot the receiver has on its disk.
func (r *transferRound) arrived() (size int64) {
	r.Helper()
	return r.largest(r.receiver)
}

// end waits for the member. sent bytes were sent until the last break, and of these the receiver had a part: the rest was
// in the buffers of the connection. From then on nothing may be sent that it has.
func (r *transferRound) end(sent, has int64) {
	r.Helper()
	r.Ready()
	const others = 2 << 20 // raft's own messages
	size, after := r.largest(r.receiver), r.passed.Load()-sent
	r.Logf("writes %v: %.1f of %.1f MiB had arrived, and %.1f MiB were sent after that", r.writes, mib(has), mib(size), mib(after))
	if after > size-has+others {
		r.Errorf("%d bytes were sent after the last break; the receiver had %d of %d", after, has, size)
	}
	proctest.Within(r, transferWait, "no partial file is left", func() bool {
		return !slices.ContainsFunc(r.files(r.receiver), func(file string) bool { return strings.HasSuffix(file, ".part") })
	})
}

// files returns what a member has in its directory of snapshots.
func (r *transferRound) files(n *proctest.Node) []string {
	r.Helper()
	files, err := filepath.Glob(filepath.Join(n.Dir, "snap", "*"))
	if err != nil {
		r.Fatal(err)
	}
	return files
}

// largest returns the size of the largest of them. All snapshots of a round are nearly the same.
func (r *transferRound) largest(n *proctest.Node) (size int64) {
	r.Helper()
	for _, file := range r.files(n) {
		if info, err := os.Stat(file); err == nil {
			size = max(size, info.Size())
		}
	}
	return size
}

func mib(bytes int64) float64 { return float64(bytes) / (1 << 20) }

// incr counts on, and reports whether the sender has done it.
func (r *transferRound) incr() bool {
	conn, err := resptest.Dial(r.sender.Client)
	if err != nil {
		return false
	}
	defer conn.Close()
	answer, err := conn.Do("incr", waitMax)
	return err == nil && strings.HasPrefix(answer, ":")
}

// byteCounter counts the bytes that are written to it.
type byteCounter struct{ atomic.Int64 }

func (c *byteCounter) Write(p []byte) (int, error) {
	c.Add(int64(len(p)))
	return len(p), nil
}
