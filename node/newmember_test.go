package node_test

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

// A new member starts the groups of the catalog only after it has caught up in group 1, and may change the membership before that.
func TestRemovalFromGroup1WarnsOfGroupsThatHaveNotStarted(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, withMachines)
		c.ready()
		if err := c.nodes[2].CreateGroup(background(t), 7); err != nil {
			t.Fatal(err)
		}

		var log bytes.Buffer
		c.logTo = slog.NewTextHandler(&log, nil)
		c.options.Machines = func(uint64) (statemachine.Machine, error) { return nil, errors.New("not yet") }
		c.change(2, node.Change{Add: []node.Member{c.join(4)}})
		c.change(4, node.Change{Remove: []uint64{1}})

		c.stopAllBut(0)
		if !strings.Contains(log.String(), "member=1 groups=[7]") {
			t.Errorf("no warning:\n%s", &log)
		}
	})
}

// Raft drops the response to a read of a replica that has no snapshot yet, and the retry takes an election timeout.
func TestNewMemberIsReadySoonAfterItsSnapshot(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(o *node.Options) { o.ElectionTicks = 100 })
		c.ready()
		c.change(c.leader(), node.Change{Learn: []node.Member{c.join(4)}})
		c.within("node 4 has a snapshot", func() bool { return c.groups[4].Applied() > 0 })

		start := time.Now()
		c.ready()
		if took := time.Since(start); took > 10*tick {
			t.Errorf("node 4 became ready %v after its snapshot", took)
		}
	})
}
