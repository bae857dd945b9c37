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
	transferRounds = flag.Int("transfer.rounds", 1, "rounds of TestInterruptedSnapshotTransfers")
	transferMiB    = flag.Int("transfer.mib", 32, "size of the transferred state in MiB")
	transferSeed   = flag.Uint64("transfer.seed", 1, "seed of the first round")
)

// transferWait bounds the waits of this test: a large state takes long to write and to load on a busy machine.
const transferWait = 10 * waitMax

// bulkEnvironment makes the child processes of this binary serve the bulk state machine. Parallel tests cannot set the environment
// themselves.
func bulkEnvironment() {
	if err := errors.Join(os.Setenv(asProgram, asBulk), os.Setenv(bulkMiB, fmt.Sprint(*transferMiB))); err != nil {
		panic(err)
	}
}

// transferRound is a single-member cluster that adds a second member through a repeatedly interrupted snapshot transfer.
type transferRound struct {
	*testing.T
	*proctest.Cluster
	operator         *proctest.Operator
	link             *relay.Relay
	passed           byteCounter // through link, towards the receiver
	sender, receiver *proctest.Node
	random           *rand.Rand
	writes           bool // whether clients write concurrently, which creates newer snapshots
}

// The test kills the sender and the receiver of a snapshot, and drops their connections, at random times. Each transfer must still
// complete, resume where it stopped, and leave no temporary file.
func TestInterruptedSnapshotTransfers(t *testing.T) {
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
			// The command fails when its member is killed, and resumes when it is run again.
			if code, _ := r.operator.Try("member add", r.receiver.Admin, "--admin", r.sender.Admin); code == 0 {
				return
			}
		}
	})
	interruptions, received, sent := 1+r.random.IntN(4), int64(0), int64(0)
	size := int64(*transferMiB) << 20
	for i := range interruptions {
		at := size*int64(i)/int64(interruptions) + r.random.Int64N(size/int64(interruptions))
		proctest.Within(r, transferWait, fmt.Sprintf("%d MiB have arrived", at>>20), func() bool { return r.arrived() > at })
		before := received
		if received, sent = r.interrupt(); received < before {
			r.Errorf("the received size fell from %d to %d bytes after an interruption", before, received)
		}
	}
	select {
	case <-added:
	case <-time.After(transferWait):
		r.Fatal("timed out waiting for the member to be added")
	}
	stop() // otherwise a snapshot is always in progress
	work.Wait()
	r.verify(sent, received)
}

// interrupt breaks the transfer in one of three ways, and returns the bytes received and sent so far. With concurrent writes the sender
// is not killed, because it would send a newer snapshot after its restart.
func (r *transferRound) interrupt() (received, sent int64) {
	measure := func() { received, sent = r.arrived(), r.passed.Load() }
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
	return received, sent
}

// arrived returns how much of the snapshot the receiver has on its disk.
func (r *transferRound) arrived() (size int64) {
	r.Helper()
	return r.largest(r.receiver)
}

// verify waits for the new member, and checks that no received data was sent again. sent and received are the byte counts at the last
// interruption.
func (r *transferRound) verify(sent, received int64) {
	r.Helper()
	r.Ready()
	const others = 2 << 20 // raft's own messages
	size, after := r.largest(r.receiver), r.passed.Load()-sent
	r.Logf("writes %v: %.1f of %.1f MiB had arrived, and %.1f MiB were sent after that", r.writes, mib(received), mib(size), mib(after))
	if after > size-received+others {
		r.Errorf("%d bytes were sent after the last interruption; the receiver had %d of %d", after, received, size)
	}
	proctest.Within(r, transferWait, "no partial file is left", func() bool {
		return !slices.ContainsFunc(r.files(r.receiver), func(file string) bool { return strings.HasSuffix(file, ".part") })
	})
}

// files lists a member's snapshot directory.
func (r *transferRound) files(n *proctest.Node) []string {
	r.Helper()
	files, err := filepath.Glob(filepath.Join(n.Dir, "snap", "*"))
	if err != nil {
		r.Fatal(err)
	}
	return files
}

// largest returns the size of a member's largest snapshot file. All snapshots of a round have nearly the same size.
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

// incr increments the counter on the sender, and reports whether it succeeded.
func (r *transferRound) incr() bool {
	conn, err := resptest.Dial(r.sender.Client)
	if err != nil {
		return false
	}
	defer conn.Close()
	reply, err := conn.Do("incr", waitMax)
	return err == nil && strings.HasPrefix(reply, ":")
}

// byteCounter counts the bytes that are written to it.
type byteCounter struct{ atomic.Int64 }

func (c *byteCounter) Write(p []byte) (int, error) {
	c.Add(int64(len(p)))
	return len(p), nil
}
