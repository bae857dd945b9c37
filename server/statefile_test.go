package server_test

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/engine/identity/clusterid"
	"github.com/connectraft/connect/internal/operate/recovery"
	"github.com/connectraft/connect/internal/system/datadir"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

// lagging is a cluster with a stopped follower, whose missing entries are compacted. "customer" has a usage of laggingUsage.
type lagging struct {
	diskCluster
	sender, receiver int
}

const laggingUsage = 18

func withLaggingFollower(t *testing.T, test func(*testing.T, lagging)) {
	nettest.Virtual(t, func(t *testing.T) {
		slowTransfers := func(cfg *config.Config) { cfg.Snapshot.Rate = 256 << 10 }
		c := lagging{diskCluster: diskCluster{servertest.Start(t, meteringService(nil), 3, withStorage("disk"), slowTransfers), t, 1}}
		c.sender, c.receiver = c.leader(), (c.leader()+1)%3
		for i := range 4 { // makes the file larger than one chunk
			sent(meterUse, fmt.Sprintf("%020000d", i))(t, c.Servers[c.sender])
		}
		c.Kill(c.receiver)
		for range laggingUsage {
			sent(meterUse, "customer")(t, c.Servers[c.sender])
			time.Sleep(400 * time.Millisecond) // in virtual time; the state is committed
		}
		test(t, c)
	})
}

func (c lagging) restart() { c.RestartWith(c.receiver, meteringService(nil), withStorage("disk")) }

func (c lagging) awaitTransfer() {
	await(c.t, "a transfer is in progress", func() bool {
		return slices.ContainsFunc(c.replica(c.receiver).SnapshotTransfers(), func(s node.SnapshotTransfer) bool { return s.Done > 0 })
	})
}

func (c lagging) interruptTransfer() {
	c.restart()
	c.awaitTransfer()
	c.Kill(c.receiver)
}

// wantCaughtUp requires that the follower has the state, and that the leader has written a snapshot only if usesSnapshot is set.
func (c lagging) wantCaughtUp(usesSnapshot bool) {
	c.t.Helper()
	awaitReady(c.t, c.Servers[c.receiver])
	hasUsage("customer", laggingUsage)(c.t, c.Servers[c.receiver])
	if snapshots, _ := os.ReadDir(filepath.Join(c.Dirs[c.sender], datadir.Snap)); (len(snapshots) > 0) != usesSnapshot {
		c.t.Errorf("unexpected snapshot list on the leader: %v", snapshots)
	}
	if left, _ := os.ReadDir(filepath.Join(c.Dirs[c.receiver], datadir.Received)); len(left) > 0 {
		c.t.Errorf("follower has leftover files %v, want none", left)
	}
}

func TestStateFileResumesTimersAndEffects(t *testing.T) {
	withLaggingFollower(t, func(t *testing.T, c lagging) {
		c.restart()
		c.awaitTransfer()
		c.wantCaughtUp(false)
		next, stop := iter.Pull2(meterUsage.Watch(t.Context(), c.Servers[c.receiver], "customer"))
		defer stop()
		if err := c.replica(c.sender).TransferLeadership(t.Context(), uint64(c.receiver+1)); err != nil {
			t.Fatal(err)
		}
		for _, want := range []int{laggingUsage, 0} { // the timer and its effect reset the usage
			if got, err, _ := next(); got != want || err != nil {
				t.Fatalf("got %d, %v, want %d", got, err, want)
			}
		}
	})
}

func TestStateFileFallsBackToASnapshot(t *testing.T) {
	fulltest.Only(t)
	added := statemachine.Write("added", func(*metering, statemachine.Meta, bool) (bool, error) { return true, nil })
	for name, restart := range map[string]func(lagging){
		"other types": func(c lagging) {
			c.RestartWith(c.receiver, meteringService(nil, added), withStorage("disk"))
		},
		"symbolic link": func(c lagging) {
			state, target := datadir.StatePath(c.Dirs[c.receiver], 1), filepath.Join(c.t.TempDir(), "state")
			if err := errors.Join(os.Rename(state, target), os.Symlink(target, state)); err != nil {
				c.t.Fatal(err)
			}
			c.restart()
		},
		"interrupted twice": func(c lagging) {
			c.interruptTransfer()
			c.interruptTransfer()
			c.restart()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLaggingFollower(t, func(_ *testing.T, c lagging) {
				restart(c)
				c.wantCaughtUp(true)
			})
		})
	}
}

// The previous release reads state files too, so a hold does not prevent their transfer.
func TestStateFileIsSentDuringAHold(t *testing.T) {
	withLaggingFollower(t, func(_ *testing.T, c lagging) {
		hold := func(cfg *config.Config) { cfg.Upgrade.Hold = true }
		c.RestartWith(c.receiver, meteringService(nil), withStorage("disk"), hold)
		c.wantCaughtUp(false)
	})
}

func TestStateFileIsSentAgainAfterAnInterruption(t *testing.T) {
	withLaggingFollower(t, func(_ *testing.T, c lagging) {
		c.interruptTransfer()
		c.restart()
		c.wantCaughtUp(false)
	})
}

func TestStateFileIsRejectedWithoutAffectingItsSender(t *testing.T) {
	withLaggingFollower(t, func(t *testing.T, c lagging) {
		time.Sleep(10 * time.Second) // in virtual time; the first pass of the scrub ends
		path := filepath.Join(datadir.StatePath(c.Dirs[c.sender], 1), "maps.db")
		content, readErr := os.ReadFile(path)
		file, err := os.OpenFile(path, os.O_WRONLY, 0)
		for at := 0; at < len(content); at += 4096 {
			isLeaf := content[at+8] == 2
			if isLeaf && bytes.Contains(content[at:at+4096], bytes.Repeat([]byte("0"), 3000)) && err == nil {
				_, err = file.WriteAt([]byte{0x10}, int64(at+16)) // the flags of the first element, which no read uses
			}
		}
		if err := errors.Join(readErr, err, file.Close()); err != nil {
			t.Fatal(err)
		}

		c.restart()
		c.wantCaughtUp(true)
		if err := c.replica(c.sender).Ready(); err != nil || c.leader() != c.sender {
			t.Errorf("the sender no longer leads: %v", err)
		}
	})
}

func TestStateFileOfAFormerLeaderIsAbandoned(t *testing.T) {
	fulltest.Only(t)
	withLaggingFollower(t, func(t *testing.T, c lagging) {
		c.restart()
		c.awaitTransfer()
		next := (c.receiver + 1) % 3
		if err := c.replica(c.sender).TransferLeadership(t.Context(), uint64(next+1)); err != nil {
			t.Fatal(err)
		}
		c.sender = next
		c.wantCaughtUp(false)
	})
}

func TestStateFileReplacesALeftoverClusterFile(t *testing.T) {
	fulltest.Only(t)
	withLaggingFollower(t, func(t *testing.T, c lagging) {
		c.restart()
		c.awaitTransfer()
		path := datadir.StatePath(c.Dirs[c.receiver], 1) + datadir.StateCluster
		if err := os.WriteFile(path, clusterid.Record{UUID: "other"}.Encode(), 0o600); err != nil {
			t.Fatal(err)
		}
		c.wantCaughtUp(false)
	})
}

// TestPowerLoss in internal/test/torture/accidents covers every step of an installation.
func TestStateFileIsInstalledAtStartup(t *testing.T) {
	fulltest.Only(t)
	withLaggingFollower(t, func(t *testing.T, c lagging) {
		c.restart()
		c.wantCaughtUp(false)
		dir, index := c.Dirs[c.receiver], c.replica(c.receiver).Status().FirstIndex-1
		c.Kill(c.receiver)
		state := datadir.StatePath(dir, 1)
		err := errors.Join(os.CopyFS(datadir.ReceivedPath(dir, 1, 0), os.DirFS(state)), // incomplete
			os.CopyFS(datadir.ReceivedPath(dir, 1, index+100), os.DirFS(state)), // not accepted
			os.Rename(state, datadir.ReceivedPath(dir, 1, index)))
		if err != nil {
			t.Fatal(err)
		}
		if survivor, err := recovery.Read(dir); err != nil || survivor.Groups[1].Unusable != "" {
			t.Errorf("a forced recovery cannot use the directory: %v", err)
		}
		c.restart()
		c.wantCaughtUp(false)
	})
}
