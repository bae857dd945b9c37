package node

import (
	"errors"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/statemachine"
)

// The group with the lowest ID determines a member's address, even if another group's stale membership is updated or read later.
func TestLowestGroupDeterminesAddress(t *testing.T) {
	Virtual(t, func(t *testing.T) {
		n := openAlone(t)
		directory := func(address string) *apply.Membership {
			return &apply.Membership{Version: 2, ConfState: &pb.ConfState{Voters: []uint64{1, 2}},
				Members: []apply.Member{{ID: 2, Address: address}}}
		}
		want := func(address string) {
			t.Helper()
			if got := n.Peers(); len(got) != 1 || got[0].ID != 2 || got[0].Address != address {
				t.Errorf("Peers = %+v, want node 2 at %s", got, address)
			}
		}
		n.registry.update(7, directory("127.0.0.1:1"))
		want("127.0.0.1:1") // the only known address
		n.registry.update(3, directory("127.0.0.1:2"))
		want("127.0.0.1:2")
		n.registry.update(7, directory("127.0.0.1:1"))
		want("127.0.0.1:2")
	})
}

// Membership versions of different groups are not comparable. An address that a peer reported for one group must not take precedence once
// another group becomes the lowest.
func TestReportedAddressExpiresWhenLowestGroupChanges(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"a lower group starts", "the lower group is removed"} {
		t.Run(name, Virtually(func(t *testing.T) {
			n := openAlone(t)
			directory := func(version uint64, address string) *apply.Membership {
				return &apply.Membership{Version: version, ConfState: &pb.ConfState{Voters: []uint64{1, 2}},
					Members: []apply.Member{{ID: 2, Address: address}}}
			}
			reported, lowest := uint64(7), uint64(3)
			if name == "the lower group is removed" {
				reported, lowest = 3, 7
			}
			n.registry.update(reported, directory(2, "127.0.0.1:1"))
			n.registry.handleMoved(2, reported, 1000, []Member{{ID: 2, Address: "127.0.0.1:2"}})
			n.registry.update(lowest, directory(5, "127.0.0.1:3"))
			if reported < lowest {
				n.registry.forget(reported)
			}
			n.registry.update(lowest, directory(6, "127.0.0.1:4"))
			if got := n.Peers(); len(got) != 1 || got[0].Address != "127.0.0.1:4" {
				t.Errorf("Peers = %+v, want node 2 at 127.0.0.1:4", got)
			}
			n.registry.handleMoved(2, lowest, 9, []Member{{ID: 2, Address: "127.0.0.1:5"}})
			if got := n.Peers(); len(got) != 1 || got[0].Address != "127.0.0.1:5" {
				t.Errorf("Peers = %+v, want node 2 at 127.0.0.1:5", got)
			}
		}))
	}
}

// full is a state machine whose disk is full.
type full struct{ blank }

func (full) Open(string) ([]statemachine.Record, error) { return nil, nil }
func (full) Commit([]statemachine.Record) error         { return errors.New("no space left on device") }
func (full) View() func([]byte) ([]byte, error)         { return full{}.Query }
func (full) Close() error                               { return nil }

// The registry drops the members of a group that failed to start. Otherwise they would stay peers after they have left all other groups.
func TestGroupThatFailsToStartHasNoMembers(t *testing.T) {
	Virtual(t, func(t *testing.T) {
		n := openAlone(t)
		if _, err := n.StartGroup(2, full{}); err == nil {
			t.Fatal("StartGroup succeeded although Commit fails, want an error")
		}
		n.registry.mu.Lock()
		defer n.registry.mu.Unlock()
		if n.registry.mu.Knows(1) || n.registry.mu.Lowest != 0 {
			t.Errorf("Knows(1) = %v, Lowest = %d; want false and 0", n.registry.mu.Knows(1), n.registry.mu.Lowest)
		}
	})
}
