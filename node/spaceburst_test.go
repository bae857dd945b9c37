package node_test

import (
	"errors"
	"testing"
	"time"

	"github.com/connectraft/connect/node"
)

// All commands of a burst are admitted before the disk is measured again. They must leave the space that deleting needs.
func TestBurstLeavesSpaceForDeletes(t *testing.T) {
	const commands = 2 * smallDisk / largeCommand
	for name, start := range map[string]func(*testing.T) (*smallDisks, uint64){
		"on the leader": func(t *testing.T) (*smallDisks, uint64) {
			c := newSmallDisks(t, 3, smallDisk)
			return c, c.leader()
		},
		"forwarded by a follower": func(t *testing.T) (*smallDisks, uint64) {
			c := newSmallDisks(t, 3, smallDisk)
			return c, c.follower()
		},
		"before the first election and measurement": func(t *testing.T) (*smallDisks, uint64) {
			c := newSmallDisks(t, 1, smallDisk)
			c.stop(1)
			c.start(1)
			return c, 1
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c, id := start(t)
				var calls []node.Call
				for range commands {
					calls = append(calls, c.groups[id].Go(make([]byte, largeCommand)))
				}
				added := 0
				for _, call := range calls {
					_, err := call.Wait(background(t))
					if err == nil {
						added += largeCommand
					} else if !errors.Is(err, node.ErrDiskFull) || node.OutcomeOf(err) != node.NotApplied {
						t.Fatal(err)
					}
				}
				time.Sleep(3 * time.Second) // virtual time; wait for measurements and early snapshots
				if added < smallDisk/16 || added > smallDisk/2 {
					t.Errorf("disk size = %d, accepted bytes = %d; want 1/16 to 1/2 of the disk", smallDisk, added)
				}
				for id := range c.nodes {
					if used := node.FilesSize(c.nodeOptions(id).Dir); used > smallDisk {
						t.Errorf("node %d: disk usage = %d bytes, want at most smallDisk", id, used)
					}
				}
				if r, err := c.groups[id].Read(background(t), nil, node.Linearizable); err != nil || total(r.Answer) != uint64(added) {
					t.Errorf("the state has %d bytes, want %d: %v", total(r.Answer), added, err)
				}
				if !c.accepts([]byte("clear")) {
					t.Fatal("the command that deletes data is rejected")
				}
				c.within("a large command is accepted", func() bool { return c.accepts(make([]byte, largeCommand)) })
			})
		})
	}
}
