package node_test

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/connectraft/connect/internal/system/errcode"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

// slowOpen is an on-disk state whose Open blocks until release is closed.
type slowOpen struct {
	filed
	release <-chan struct{}
}

func (s *slowOpen) Open(dir string) ([]statemachine.Record, error) {
	<-s.release
	return s.filed.Open(dir)
}

func TestRejoinedMemberReportsThatItsStateIsLoading(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newOnDiskCluster(t)
		c.registered()
		c.wipe(3)
		c.startOnDisk(3)
		c.ready()
		c.stop(3)

		n, release := c.open(3), make(chan struct{})
		var starting sync.WaitGroup
		starting.Go(func() {
			if _, err := n.StartGroup(1, &slowOpen{release: release}); err != nil {
				t.Error(err)
			}
		})
		synctest.Wait()
		if err := n.Group(1).Ready(); !strings.HasSuffix(fmt.Sprint(err), "loading the state") {
			t.Errorf("Ready = %v, want a state loading error", err)
		}
		close(release)
		starting.Wait()
		c.serves(1, 3)
	})
}

// The member's snapshot predates its rejoin, so the applied membership is outdated until the log is replayed.
func TestRejoinedMemberIsNotRejoiningDuringReplay(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, smallSegments)
		c.ready()
		c.registered()
		if _, err := c.groups[3].Snapshot(background(t)); err != nil {
			t.Fatal(err)
		}
		c.fillSegments()
		c.agree()
		c.stop(3)
		c.loseEndOfLog(3)
		c.start(3)
		c.ready()
		c.stopAllBut(0)

		release := make(chan struct{})
		defer close(release)
		g, err := c.open(3).StartGroup(1, &scripted{apply: func([]byte) ([]byte, error) {
			<-release
			return nil, nil
		}})
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if s := g.Status(); s.Applied >= s.Commit {
			t.Fatalf("the replay is not blocked: %+v", s)
		}
		if err := g.Ready(); err == nil || errors.Is(err, node.ErrRejoining) || errors.Is(err, node.ErrNotAdded) {
			t.Errorf("Ready = %v, want an error other than ErrRejoining and ErrNotAdded", err)
		}
		if err := g.Ready(); errcode.Of(err) != errcode.Replaying || !errors.Is(err, node.ErrNoLeader) {
			t.Errorf("Ready = %v, want an ErrNoLeader that names the replay", err)
		}
	})
}

// opaqueRestore does not wrap the errors of its reader.
type opaqueRestore struct{ sluggish }

func (s *opaqueRestore) Restore(io.Reader) error {
	<-s.goOn
	return errors.New("cannot read the snapshot")
}

func TestCloseDuringRestoreIsNotReportedAsCorruption(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.ready()
		c.add(1, 1)
		if _, err := c.groups[1].Snapshot(background(t)); err != nil {
			t.Fatal(err)
		}
		c.stop(1)

		n, release := c.open(1), make(chan struct{})
		var running sync.WaitGroup
		running.Go(func() {
			if _, err := n.StartGroup(1, &opaqueRestore{sluggish{goOn: release}}); !errors.Is(err, node.ErrClosed) {
				t.Errorf("StartGroup = %v, want ErrClosed", err)
			}
		})
		synctest.Wait()
		running.Go(func() { c.stop(1) })
		synctest.Wait()
		close(release)
		running.Wait()
	})
}
