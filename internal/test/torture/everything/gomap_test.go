package everything

import (
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/torture/everything/testdata/ledger"
)

// TestEverythingWithGoMap runs a service with a large Go map in the cluster of TestEverything, whose own service is atomic and so
// cannot have one. Members copy the map for their snapshots, while others run the previous release or keep their state on disk.
func TestEverythingWithGoMap(t *testing.T) {
	if *release == "" {
		t.Skip("needs -everything.release: see scripts/prove.sh")
	}
	for *seed == 0 {
		*seed = rand.Uint64()
	}
	t.Logf("to repeat: -everything.release=%s -everything.seed=%d", *release, *seed)
	t.Setenv(ledger.PollVariable, "1")

	r := newRun(t)
	r.cluster.MayWarn = true // of the Go map on disk; settle rejects all other warnings
	r.step("bootstrap with the previous release", (*run).bootstrap)
	r.startBackup()
	votes := r.startVoters()

	for _, n := range r.members {
		r.step(fmt.Sprint("upgrade node ", n.ID), func(r *run) {
			r.terminate(n)
			n.Program = r.upgraded
			r.start(n)
		})
		r.requireCopy(n)
	}
	r.step("switch a node to disk", (*run).switchAfterShutdown)
	r.step("switch another node to disk", (*run).switchAfterCrash)
	r.requireCopy(r.randomMemberWith(inMemory))
	r.step("kill all nodes", (*run).killAll)
	r.step("wipe a disk", func(r *run) { r.rejoin(r.randomMember()) })
	r.requireCopy(r.randomMemberWith(inMemory))

	r.stopping.Store(true)
	r.load.Wait()
	r.checkTallies(votes)
	r.requireNoDivergence()
	r.step("restore the backup", (*run).restoreCluster)
	r.checkTallies(votes)
	r.kill(r.members...)
}

// startVoters votes for each account until r.stopping is set, and returns the counts of the acknowledged votes.
func (r *run) startVoters() []atomic.Int64 {
	votes := make([]atomic.Int64, len(accounts))
	for i, account := range accounts {
		c := r.openClient("ann")
		_, err := ledger.Nominate.Call(r.t.Context(), c, account)
		must(r.t, err)

		r.load.Go(func() {
			defer c.Close()
			if err := r.voteUntilStopped(c, account, &votes[i]); err != nil && r.t.Context().Err() == nil {
				r.t.Errorf("vote for %s: %v", account, err)
			}
		})
	}
	return votes
}

func (r *run) voteUntilStopped(c *client.Client, account string, votes *atomic.Int64) error {
	for ; !r.stopping.Load(); time.Sleep(pace) {
		got, err := ledger.Vote.Call(r.t.Context(), c, account)
		if err != nil {
			return err
		}
		if err := checkTally(got, votes.Add(1)); err != nil {
			return err
		}
	}
	return nil
}

func (r *run) checkTallies(votes []atomic.Int64) {
	c := r.openClient("reader")
	defer c.Close()
	for i, account := range accounts {
		got, err := ledger.ReadTally.Call(r.t.Context(), c, account)
		must(r.t, err)
		must(r.t, checkTally(got, votes[i].Load()))
	}
}

func checkTally(got ledger.Tally, votes int64) error {
	if int64(got.Votes) != votes || got.Ballots != got.Votes || got.Names <= ledger.Candidates {
		return fmt.Errorf("got %+v, want %d votes and ballots, and over %d names", got, votes, ledger.Candidates)
	}
	return nil
}

// requireCopy takes snapshots on a member until one is written from a copy.
func (r *run) requireCopy(n *proctest.Node) {
	const copied = "copied=true"
	before := r.timesLogged(n, copied)
	r.await(fmt.Sprintf("node %d copies its Go map", n.ID), func() bool {
		r.connect(fmt.Sprint("snapshot --all-groups ", n.ID))
		return r.timesLogged(n, copied) > before
	})
}
