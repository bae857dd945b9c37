package server_test

import (
	"bytes"
	"errors"
	"iter"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// diskCluster runs a service on disk, in virtual time.
type diskCluster struct {
	*servertest.Cluster
	t     *testing.T
	group uint64
}

// onMeteredCluster runs test on a cluster in which "customer" has a usage of 1.
func onMeteredCluster(t *testing.T, nodes int, test func(*testing.T, diskCluster)) {
	nettest.Virtual(t, func(t *testing.T) {
		c := diskCluster{servertest.Start(t, meteringService(nil), nodes, withStorage("disk")), t, 1}
		for range 3 { // compacts the log
			for range 6 {
				sent(meterUse, "other")(t, c.Servers[0])
			}
			time.Sleep(time.Second)
		}
		sent(meterUse, "customer")(t, c.Servers[0])
		time.Sleep(2 * time.Second)
		test(t, c)
	})
}

func (c diskCluster) replica(i int) *node.Group { return c.Servers[i].Node().Group(c.group) }

func (c diskCluster) leader() int { return int(c.replica(0).Leader()) - 1 }

func (c diskCluster) file(i int) string {
	return filepath.Join(c.Dirs[i], "state", strconv.FormatUint(c.group, 10), "maps.db")
}

func (c diskCluster) fileContains(i int, text string) bool {
	content, _ := os.ReadFile(c.file(i))
	return bytes.Contains(content, []byte(text))
}

// corrupt modifies the entries of "customer" in the open file of a member.
func (c diskCluster) corrupt(i int) {
	content, readErr := os.ReadFile(c.file(i))
	file, openErr := os.OpenFile(c.file(i), os.O_WRONLY, 0)
	_, err := file.Write(bytes.ReplaceAll(bytes.TrimRight(content, "\x00"), []byte("customer"), []byte("customeR")))
	if err := errors.Join(readErr, openErr, err, file.Close()); err != nil {
		c.t.Fatal(err)
	}
}

func (c diskCluster) wantCorrupt(i int) {
	c.t.Helper()
	if err := c.replica(i).Ready(); !errors.Is(err, statemachine.ErrCorrupt) || !c.fileContains(i, "customeR") {
		c.t.Fatalf("member %d should report its corrupt file and keep it: %v", i+1, err)
	}
}

func (c diskCluster) wantRebuilt(i int) {
	c.t.Helper()
	time.Sleep(15 * time.Second)
	_, statErr := os.Stat(filepath.Dir(c.file(i)) + ".damaged")
	if err := c.replica(i).Ready(); err != nil || statErr == nil || c.fileContains(i, "customeR") {
		c.t.Fatalf("member %d was not rebuilt: %v; the renamed state: %v", i+1, err, statErr)
	}
	if diverged := c.replica(i).Divergences(); len(diverged) > 0 {
		c.t.Fatal(diverged)
	}
}

func TestRebuildOfALeaderAfterACommand(t *testing.T) {
	fulltest.Only(t)
	onMeteredCluster(t, 3, func(t *testing.T, c diskCluster) {
		i, client := c.leader(), c.Client(nettest.Dialer(t))
		next, stop := iter.Pull2(meterUsage.Watch(t.Context(), c.Servers[i], "customer"))
		defer stop()
		_, _, _ = next()
		c.corrupt(i)
		for want := 2; want <= 40; want++ {
			if got, err := meterUse.Call(t.Context(), client, "customer"); got != want || err != nil {
				t.Fatalf("got %d, %v, want %d", got, err, want)
			}
			time.Sleep(100 * time.Millisecond)
		}
		c.wantRebuilt(i)
		if c.leader() == i {
			t.Error("the corrupt member has remained the leader")
		}
		for got, err, _ := next(); got != 40; got, err, _ = next() {
			if errors.Is(err, statemachine.ErrUnconfirmed) { // the notice that the member is unavailable
				continue
			}
			if got == 0 || err != nil {
				t.Fatalf("the watch returned %d, %v", got, err)
			}
		}

		// The timer and its effect run on the rebuilt member.
		if err := c.replica(i).TransferLeadership(t.Context(), uint64(i+1)); err != nil {
			t.Fatal(err)
		}
		advanceVirtualTime(t, nil)
		hasUsage("customer", 0)(t, c.Servers[i])
	})
}

func TestRebuildRepeatedlyWithAMemberDown(t *testing.T) {
	onMeteredCluster(t, 3, func(t *testing.T, c diskCluster) {
		leader := c.leader()
		i := (leader + 1) % 3
		c.Kill((leader + 2) % 3)
		for _, detect := range []func(){
			func() { _, _ = meterUsage.Call(t.Context(), c.Servers[i], "customer") },
			func() { _, _ = c.replica(i).OpenSnapshot(t.Context()) },
		} {
			c.corrupt(i)
			detect()
			sent(meterUse, "other")(t, c.Servers[leader]) // needs the corrupt member for its quorum
			c.wantCorrupt(i)
			c.wantRebuilt(i)
			hasUsage("customer", 1)(t, c.Servers[i])
		}
	})
}

func TestRebuildWaitsForAnIntactMember(t *testing.T) {
	onMeteredCluster(t, 3, func(t *testing.T, c diskCluster) {
		leader := c.leader()
		follower, intact := (leader+1)%3, (leader+2)%3
		c.Kill(intact)
		c.corrupt(leader)
		c.corrupt(follower)
		if _, err := meterUse.Call(t.Context(), c.Servers[leader], "customer"); err == nil {
			t.Fatal("a command succeeded on a corrupt entry")
		}
		time.Sleep(10 * time.Second)
		c.wantCorrupt(leader)
		c.wantCorrupt(follower)

		c.Kill(follower) // in the middle of its rebuild
		c.RestartWith(follower, meteringService(nil), withStorage("disk"))
		c.RestartWith(intact, meteringService(nil), withStorage("disk"))
		for _, i := range []int{leader, follower} {
			c.wantRebuilt(i)
			hasUsage("customer", 2)(t, c.Servers[i])
		}
	})
}

func TestRebuildIsImpossibleOnASingleNode(t *testing.T) {
	onMeteredCluster(t, 1, func(t *testing.T, c diskCluster) {
		c.corrupt(0)
		_, _ = c.replica(0).OpenSnapshot(t.Context())
		if err := c.replica(0).Ready(); !errors.Is(err, node.ErrGroupFailed) || !c.fileContains(0, "customeR") {
			t.Fatalf("the group should stop and keep its file: %v", err)
		}
	})
}

func TestRebuildOfAShardIsInvisibleToReads(t *testing.T) {
	set := statemachine.Write("set", func(s *rackRenamed, _ statemachine.Meta, key string) (bool, error) {
		s.All.Set(key, putRenamed{})
		return true, nil
	}).Key()
	has := statemachine.Read("has", func(s *rackRenamed, key string) (bool, error) {
		_, found := s.All.Get(key)
		return found, nil
	}).Key()
	nettest.Virtual(t, func(t *testing.T) {
		service := server.Typed(func() *rackRenamed { return new(rackRenamed) }, set, has)
		c := diskCluster{t: t}
		c.Cluster = servertest.Start(t, service, 3, withStorage("disk"), func(cfg *config.Config) { cfg.Shards.Count = 2 })
		sent(set, "customer")(t, c.Servers[0])
		time.Sleep(2 * time.Second)
		for _, g := range c.Servers[0].Node().Groups() {
			c.group = g.ID()
			if c.fileContains(0, "customer") {
				break
			}
		}
		i := c.leader()
		c.corrupt(i)
		if found, err := has.Call(t.Context(), c.Servers[i], "customer"); !found || err != nil {
			t.Fatal(found, err)
		}
		c.wantRebuilt(i)
	})
}

// Only the rebuilding member has a complete log, and it cannot apply the membership change in that log.
func TestRebuildWithAnUnappliedMembershipChangeElectsALeader(t *testing.T) {
	onMeteredCluster(t, 3, func(t *testing.T, c diskCluster) {
		leader := c.leader()
		i, lagging := (leader+1)%3, (leader+2)%3
		c.Kill(lagging)
		c.corrupt(i)
		sent(meterUse, "customer")(t, c.Servers[leader])
		change := node.Change{Readdress: []node.Member{{ID: uint64(leader + 1), Admin: nettest.Address(t)}}}
		if _, err := c.replica(leader).ChangeMembership(t.Context(), change, nil); err != nil {
			t.Fatal(err)
		}
		sent(meterUse, "customer")(t, c.Servers[leader]) // also replicates the commit index of the change
		c.Kill(leader)
		time.Sleep(5 * time.Second)
		c.wantCorrupt(i)

		c.RestartWith(lagging, meteringService(nil), withStorage("disk"))
		c.wantRebuilt(i)
		sent(meterUse, "customer")(t, c.Servers[i])
		hasUsage("customer", 4)(t, c.Servers[i])
	})
}

func TestRebuildIsReportedToClients(t *testing.T) {
	onMeteredCluster(t, 3, func(t *testing.T, c diskCluster) {
		i := (c.leader() + 1) % 3
		c.corrupt(i)
		client := dialAt(t, c.Members[i].Client)
		for _, command := range []string{"usage customer\r\n", "use customer\r\n"} {
			client.expect(command, "-CLUSTERDOWN this node is rebuilding its corrupt on-disk state; not applied, try another node")
		}
	})
}

func TestFailedStartsKeepTheLastCopyOfAState(t *testing.T) {
	onMeteredCluster(t, 1, func(t *testing.T, c diskCluster) {
		dir := filepath.Dir(c.file(0))
		c.Kill(0)
		for _, injectFault := range []func() error{
			func() error { return os.Rename(c.file(0), c.file(0)+".hidden") },      // the directory seems to have no commit
			func() error { return os.WriteFile(c.file(0), []byte("torn"), 0o600) }, // its replacement is corrupt
			func() error { return nil }, // the next one is merely empty
		} {
			if err := injectFault(); err != nil {
				t.Fatal(err)
			}
			if err := c.TryRestart(0, meteringService(nil), withStorage("disk")); err == nil {
				t.Fatal("the node has started without a state")
			}
		}
		if err := os.Rename(filepath.Join(dir+".damaged", "maps.db.hidden"), c.file(0)); err != nil {
			t.Fatal(err)
		}
		c.RestartWith(0, meteringService(nil), withStorage("disk"))
		sent(meterUse, "customer")(t, c.Servers[0])
		hasUsage("customer", 2)(t, c.Servers[0])
		c.wantRebuilt(0)
	})
}
