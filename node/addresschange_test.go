package node_test

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/node"
)

// memberWithNewAddresses returns a member with three new addresses.
func memberWithNewAddresses(id uint64) node.Member {
	at := network.Address()
	return node.Member{ID: id, Address: at, Client: at + "1", Admin: at + "2"}
}

// fleet is a cluster in which each node has its own cluster file and runs two groups.
type fleet struct {
	*testCluster
	files   map[uint64][]node.Member
	first   int           // the highest ID of an initial member
	dialled sync.Map      // addresses
	cutOff  atomic.Uint64 // a member whose dials fail
}

// newFleet starts the initial members, and adds voters and then learners.
func newFleet(t *testing.T, first, voters, learners int) *fleet {
	s := &fleet{testCluster: newTestCluster(t, 0, nil), files: map[uint64][]node.Member{}, first: first}
	var file []node.Member
	for id := range uint64(first + voters + learners) {
		file = append(file, memberWithNewAddresses(id+1))
	}
	s.deploy(file, idsIn(file)...)
	s.up(idsIn(file)...)
	if len(file) > first {
		for group := range uint64(2) {
			s.serves(group+1, 1)
			changeMembers(t, s.nodes[1].Group(group+1), node.Change{Add: file[first : first+voters], Learn: file[first+voters:]})
		}
	}
	s.ready()
	if len(file) > 1 {
		s.registered()
	}
	s.add(1, 1)
	s.awaitAddresses(file)
	return s
}

// newStoredAddressFleet is a cluster of size voters whose addresses are all in the membership.
func newStoredAddressFleet(t *testing.T, size int) *fleet {
	s := newFleet(t, size, 0, 0)
	for _, g := range s.nodes[1].Groups() {
		changeMembers(t, g, node.Change{Readdress: s.files[1]})
	}
	s.add(1, 0)
	s.agree()
	time.Sleep(10 * tick)
	return s
}

func idsIn(file []node.Member) (ids []uint64) {
	for _, m := range file {
		ids = append(ids, m.ID)
	}
	return ids
}

// withNewAddresses returns a file in which some members have new addresses.
func withNewAddresses(file []node.Member, ids ...uint64) []node.Member {
	file = slices.Clone(file)
	for _, id := range ids {
		file[id-1] = memberWithNewAddresses(id)
	}
	return file
}

func (s *fleet) deploy(file []node.Member, ids ...uint64) {
	for _, id := range ids {
		s.files[id] = file
	}
}

func (s *fleet) up(ids ...uint64) {
	s.t.Helper()
	for _, id := range ids {
		o := s.nodeOptions(id)
		for _, m := range s.files[id] {
			if m.ID == id || m.ID <= uint64(s.first) {
				o.Members = append(o.Members, m)
			} else {
				o.Others = append(o.Others, m)
			}
		}
		o.Join = id > uint64(s.first)
		o = onNetwork(o)
		o.PeerDial = func(ctx context.Context, address string) (net.Conn, error) {
			s.dialled.Store(address, true)
			if s.cutOff.Load() == id {
				return nil, net.ErrClosed
			}
			return network.Dial(ctx, address)
		}
		n, err := node.Open(o)
		if err != nil {
			s.t.Fatal(err)
		}
		s.nodes[id] = n
		s.serve(id)
		s.startOther(2, id)
	}
}

func (s *fleet) down(ids ...uint64) {
	for _, id := range ids {
		s.stop(id)
	}
}

// copied returns a fleet with copies of the directories of stopped nodes.
func (s *fleet) copied() *fleet {
	c := &fleet{testCluster: newTestCluster(s.t, 0, nil), files: map[uint64][]node.Member{}, first: s.first}
	if err := os.CopyFS(c.dir, os.DirFS(s.dir)); err != nil {
		s.t.Fatal(err)
	}
	c.logTo = slog.NewTextHandler(s.t.Output(), nil).WithAttrs([]slog.Attr{slog.Bool("copy", true)})
	return c
}

// awaitAddresses waits until the running nodes are ready and report the addresses in file. It then checks that the membership is stable.
func (s *fleet) awaitAddresses(file []node.Member) {
	s.t.Helper()
	running := slices.Sorted(maps.Keys(s.nodes))
	s.serves(1, running...)
	s.serves(2, running...)
	reports := func() (all string, agree bool) {
		agree = true
		for _, id := range running {
			for _, g := range s.nodes[id].Groups() {
				all += fmt.Sprintln(id, g.ID(), g.Membership())
				for _, want := range file {
					got, _ := g.Member(want.ID)
					got.Incarnation = 0
					agree = agree && got == want
				}
			}
		}
		return all, agree
	}
	s.within("all nodes report the addresses", func() bool { _, agree := reports(); return agree })
	time.Sleep(30 * tick)
	before, _ := reports()
	time.Sleep(30 * tick)
	if after, agree := reports(); !agree || after != before {
		s.t.Fatalf("want stable members %v, got\n%sand then\n%s", file, before, after)
	}
}

func (s *fleet) wantTotal(want uint64) {
	s.t.Helper()
	s.add(slices.Min(slices.Collect(maps.Keys(s.nodes))), 0)
	if got := s.agree(); got != want {
		s.t.Errorf("total %d, want %d", got, want)
	}
}

func TestAddressesChangeThroughConfig(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	fleets := map[string]func(*testing.T) *fleet{
		"stored":  func(t *testing.T) *fleet { return newStoredAddressFleet(t, 3) },
		"grown":   func(t *testing.T) *fleet { return newFleet(t, 1, 2, 0) },
		"learner": func(t *testing.T) *fleet { return newFleet(t, 2, 0, 1) },
	}
	for name, setup := range fleets {
		moves := [][]uint64{{1, 2, 3}, {2, 3}, {3}}
		if name != "grown" {
			moves = moves[:1]
		}
		for _, moved := range moves {
			t.Run(fmt.Sprint(name, moved), virtually(func(t *testing.T) {
				s := setup(t)
				old := s.files[1]
				file := withNewAddresses(old, moved...)
				s.down(1, 2, 3)
				s.deploy(file, 1, 2, 3)
				s.up(1, 2, 3)
				s.awaitAddresses(file)
				s.wantTotal(1)

				// The new address of member 3 is stored, so a stale file does not matter.
				s.down(1)
				s.deploy([]node.Member{file[0], file[1], old[2]}, 1)
				s.up(1)
				s.awaitAddresses(file)
			}))
		}
	}
}

func TestSingleNodeChangesAddress(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := newStoredAddressFleet(t, 1)
		s.down(1)
		s.deploy(withNewAddresses(s.files[1], 1), 1)
		s.up(1)
		s.awaitAddresses(s.files[1])
	})
}

func TestQuorumChangesAddressesWhileMemberIsDown(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := newStoredAddressFleet(t, 3)
		file := withNewAddresses(s.files[1], 1, 2)
		s.down(1, 2, 3)
		s.deploy(file, 1, 2)
		s.up(1, 2)
		s.awaitAddresses(file)
		s.up(3) // with the old file
		s.awaitAddresses(file)
		s.wantTotal(1)
	})
}

func TestRotatedAddressesAreStored(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := newStoredAddressFleet(t, 3)
		file := append(slices.Clone(s.files[1][1:]), s.files[1][0])
		for i := range file {
			file[i].ID = uint64(i + 1)
		}
		s.down(1, 2, 3)
		s.deploy(file, 1, 2, 3)
		s.up(1, 2, 3)
		s.awaitAddresses(file)
	})
}

// The members change addresses one at a time, and each config has only its own node's new addresses. The last node cannot distinguish this
// from a move of the entire cluster, so it needs an explicit change. Its stale config must not revert the other addresses.
func TestStaleConfigDoesNotRevertAddresses(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := newStoredAddressFleet(t, 3)
		now := slices.Clone(s.files[1])
		for id := uint64(1); id <= 3; id++ {
			s.down(id)
			s.deploy(withNewAddresses(s.files[id], id), id)
			s.up(id)
			if now[id-1] = s.files[id][id-1]; id == 3 {
				for _, g := range s.nodes[1].Groups() {
					changeMembers(t, g, node.Change{Readdress: now[2:]})
				}
			}
			s.awaitAddresses(now)
		}
		s.down(1, 2, 3)
		s.up(1, 2, 3)
		s.awaitAddresses(now)
	})
}

// Each member's file is authoritative for its own address, whichever node stores its addresses first.
func TestAddressChangeWithConflictingConfigs(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	for name, wrong := range map[string][]node.Member{"mistaken": {memberWithNewAddresses(3)}, "missing": nil} {
		for _, isLate := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " late ", isLate), virtually(func(t *testing.T) {
				s := newFleet(t, 1, 2, 0)
				file := withNewAddresses(s.files[1], 1, 2, 3)
				s.down(1, 2, 3)
				s.deploy(append(file[:2:2], wrong...), 1, 2)
				s.deploy(file, 3)
				s.up(1, 2)
				if isLate {
					s.awaitAddresses(file[:2])
				}
				if isLate && wrong != nil { // the mistake is stored by now
					s.down(1, 2)
					s.deploy(file, 1, 2)
					s.up(1, 2)
				}
				s.up(3)
				s.awaitAddresses(file)
				s.wantTotal(1)
			}))
		}
	}
}

// The initial members get new ports but keep their peer addresses. Their file omits a member that was added later.
func TestNewPortsKeepAnAddedMember(t *testing.T) {
	t.Parallel()
	for name, alsoAdmin := range map[string]bool{"client port, member down": false, "both ports, member partitioned": true} {
		t.Run(name, virtually(func(t *testing.T) {
			s := newFleet(t, 2, 0, 1)
			file, version := slices.Clone(s.files[1]), s.groups[1].Membership().Version
			for i := range 2 {
				if file[i].Client += "0"; alsoAdmin {
					file[i].Admin += "0"
				}
			}
			if alsoAdmin {
				s.cutOff.Store(3)
			} else {
				s.down(3)
			}
			s.down(1, 2)
			s.deploy(file[:2], 1, 2)
			s.up(1, 2)
			if alsoAdmin {
				s.serves(1, 1)
				s.within("the addresses are cleared", func() bool { return s.groups[1].Membership().Version > version })
				s.cutOff.Store(0)
				file = file[2:]
			}
			s.awaitAddresses(file)
		}))
	}
}

// A member's configured address differs from the stored one, where its peers still reach it through a relay. The stored address is kept.
func TestStoredRelayAddressIsKept(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := newStoredAddressFleet(t, 3)
		stored := s.files[1]
		s.down(3)
		s.deploy(withNewAddresses(stored, 3), 3)
		relay, err := network.Listen(stored[2].Address)
		if err != nil {
			t.Fatal(err)
		}
		o := s.nodeOptions(3)
		o.Members, o.PeerListener = s.files[3], relay
		if s.nodes[3], err = open(o); err != nil {
			t.Fatal(err)
		}
		s.serve(3)
		s.startOther(2, 3)
		s.awaitAddresses(stored)
	})
}

// A staging cluster runs on copies of production's data directories, with new addresses. It must never dial a production node.
func TestClonedClusterNeverDialsOriginal(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	for name, test := range map[string]struct{ named, started int }{
		"all": {4, 4}, "a majority starts": {4, 2}, "one starts": {4, 1}, "the learner is left out": {3, 3},
	} {
		t.Run(name, virtually(func(t *testing.T) {
			production := newFleet(t, 1, 2, 1)
			original := production.files[1]
			production.down(1, 2, 3, 4)
			staging, file := production.copied(), withNewAddresses(original, 1, 2, 3, 4)[:test.named]
			production.up(1, 2, 3, 4)
			started := idsIn(file[:test.started])
			staging.deploy(file, started...)
			for range 2 {
				staging.up(started...)
				synctest.Wait()
				for _, id := range started {
					staging.within("the members are known", func() bool { _, ok := staging.groups[id].Member(4); return ok })
					for _, m := range original {
						if got, _ := staging.groups[id].Member(m.ID); got.Client == m.Client || got.Admin == m.Admin {
							t.Errorf("copy %d sends clients to %+v", id, got)
						}
					}
				}
				if test.started > 1 {
					staging.awaitAddresses(file[:test.started])
					staging.add(1, 100)
				}
				production.awaitAddresses(original)
				staging.down(started...)
			}
			production.wantTotal(1)
			for _, m := range original {
				if _, ok := staging.dialled.Load(m.Address); ok {
					t.Errorf("a copy has dialled member %d of production", m.ID)
				}
			}
		}))
	}
}

// A staging cluster runs on copies of production's data directories, and its config still has the address of production's member 3.
// Production must not be affected.
func TestClonedClusterWithStaleAddressIsRejected(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	for name, setup := range map[string]func(*testing.T) *fleet{
		"initial members": func(t *testing.T) *fleet { return newFleet(t, 3, 0, 0) },
		"stored":          func(t *testing.T) *fleet { return newStoredAddressFleet(t, 3) },
	} {
		t.Run(name, virtually(func(t *testing.T) {
			production := setup(t)
			original := production.files[1]
			production.down(1, 2, 3)
			staging := production.copied()
			production.up(1, 2, 3)
			production.ready()
			production.connected()
			staging.deploy(withNewAddresses(original, 1, 2), 1, 2)
			staging.up(1, 2)
			staging.ready()
			staging.add(1, 100)
			time.Sleep(20 * time.Second)

			// The copies do not replace members that are down, even on a node that has restarted.
			production.down(1, 2)
			staging.add(1, 100)
			time.Sleep(3 * time.Second)
			production.down(3)
			production.up(3)
			time.Sleep(3 * time.Second)
			production.up(1, 2)
			production.awaitAddresses(original)
			production.wantTotal(1)
		}))
	}
}
