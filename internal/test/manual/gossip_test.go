package manual_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

// This file tests the handlers that "Membership from gossip" in the comment of package node describes.

func onJoin(ctx context.Context, group *node.Group, m node.Member) error {
	ctx = group.WithLeadership(ctx)
	if _, isMember := group.Member(m.ID); isMember { // Readdress does nothing if the address is stored already
		if _, err := group.ChangeMembership(ctx, node.Change{Readdress: []node.Member{m}}, nil); err != nil {
			return err
		}
	}
	_, err := group.ChangeMembership(ctx, node.Change{Add: []node.Member{m}}, nil)
	return err
}

func onLeave(ctx context.Context, group *node.Group, id uint64) error {
	_, err := group.ChangeMembership(group.WithLeadership(ctx), node.Change{Remove: []uint64{id}}, nil)
	return err
}

// tally counts how often each command was applied.
type tally struct{ counts map[string]int }

func (m *tally) Apply(_ statemachine.Meta, command []byte) ([]byte, error) {
	m.counts[string(command)]++
	return nil, nil
}

func (m *tally) Query([]byte) ([]byte, error) { return json.Marshal(m.counts) }
func (m *tally) Snapshot(w io.Writer) error   { return json.NewEncoder(w).Encode(m.counts) }

func (m *tally) Restore(r io.Reader) error {
	clear(m.counts)
	return json.NewDecoder(r).Decode(&m.counts)
}

// streamLayer shares its port with another protocol, so its Close does nothing.
type streamLayer struct{ net.Listener }

func (streamLayer) Close() error { return nil }

// gossipProgram is a cluster of processes whose options name only themselves, and that get a new address at each start.
type gossipProgram struct {
	t    *testing.T
	ctx  context.Context
	dirs map[uint64]string
	// stopWriting ends the writer and waits for it. writes counts its attempts.
	stopWriting func()
	writes      int

	mu           sync.Mutex // guards writes to running, and the fields below it
	running      map[uint64]*gossipProcess
	acknowledged []string
}

type gossipProcess struct {
	self  node.Member
	port  net.Listener
	node  *node.Node
	group *node.Group
}

func (p *gossipProgram) start(id uint64) {
	p.t.Helper()
	p.startAt(id, []node.Member{{ID: id, Address: nettest.Address(p.t)}})
}

// startAt starts a process whose options list members.
func (p *gossipProgram) startAt(id uint64, members []node.Member) {
	p.t.Helper()
	isFirstStart := len(p.dirs) == 0
	if p.dirs[id] == "" {
		p.dirs[id] = p.t.TempDir()
	}
	self := members[slices.IndexFunc(members, func(m node.Member) bool { return m.ID == id })]
	port := nettest.ListenAt(p.t, self.Address)

	n, err := node.Open(node.Options{ClusterID: "gossip", ID: id, Dir: p.dirs[id], Members: members, Join: !isFirstStart,
		PeerListener: streamLayer{port}, PeerDial: nettest.Network(p.t).Dial, SegmentBytes: 128 << 10,
		Logger: slog.New(slog.NewTextHandler(p.t.Output(), nil))})
	if err != nil {
		p.t.Fatal(err)
	}
	group, err := n.StartGroup(1, &tally{counts: map[string]int{}})
	if err != nil {
		p.t.Fatal(err)
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.running[id] = &gossipProcess{self, port, n, group}
}

func (p *gossipProgram) stop(id uint64) {
	p.t.Helper()
	process := p.running[id]
	p.mu.Lock()
	delete(p.running, id)
	p.mu.Unlock()
	if err := errors.Join(process.node.Close(), process.port.Close()); err != nil {
		p.t.Error(err)
	}
}

// deliver runs an event handler on all processes concurrently, and repeats that until it has succeeded on the leader.
func (p *gossipProgram) deliver(handler func(*node.Group) error) {
	for isDone := false; !isDone; time.Sleep(100 * time.Millisecond) {
		results := make(chan error)
		for _, process := range p.running {
			go func() { results <- handler(process.group) }()
		}
		for range p.running {
			err := <-results
			_, isNotLeader := errors.AsType[*node.NotLeaderError](err)
			if err != nil && !isNotLeader {
				p.t.Errorf("event handler: %v", err)
			}
			isDone = isDone || !isNotLeader || p.ctx.Err() != nil
		}
	}
}

// join starts processes, and announces them concurrently.
func (p *gossipProgram) join(ids ...uint64) {
	for _, id := range ids {
		p.start(id)
	}
	p.announce(ids...)
}

func (p *gossipProgram) announce(ids ...uint64) {
	var events sync.WaitGroup
	for _, id := range ids {
		events.Go(func() { p.deliver(func(g *node.Group) error { return onJoin(p.ctx, g, p.running[id].self) }) })
	}
	events.Wait()
}

// leave announces a shutdown to all processes, including the one that leaves, and stops that process.
func (p *gossipProgram) leave(id uint64) {
	p.deliver(func(g *node.Group) error { return onLeave(p.ctx, g, id) })
	p.stop(id)
}

// outage drops all packets for 15 s. After 3 s, each process reports that all others have failed.
func (p *gossipProgram) outage() {
	nettest.Network(p.t).Drop(func(memnet.Packet) bool { return true })
	time.Sleep(3 * time.Second)
	var events sync.WaitGroup
	for id, process := range p.running {
		for other := range p.running {
			if other != id {
				events.Go(func() { _ = onLeave(p.ctx, process.group, other) })
			}
		}
	}
	time.Sleep(12 * time.Second)
	nettest.Network(p.t).Drop(nil)
	events.Wait()
}

func (p *gossipProgram) startWriting() {
	ctx, cancel := context.WithCancel(p.ctx)
	var writer sync.WaitGroup
	writer.Go(func() { p.write(ctx) })
	p.stopWriting = func() {
		cancel()
		writer.Wait()
	}
}

// write proposes unique commands on each process in turn, until ctx is done.
func (p *gossipProgram) write(ctx context.Context) {
	for ; ctx.Err() == nil; p.writes++ {
		i := p.writes
		p.mu.Lock()
		ids := slices.Sorted(maps.Keys(p.running))
		group := p.running[ids[i%len(ids)]].group
		p.mu.Unlock()

		attempt, cancel := context.WithTimeout(ctx, time.Second)
		if _, err := group.Propose(attempt, fmt.Append(nil, i)); err == nil {
			p.mu.Lock()
			p.acknowledged = append(p.acknowledged, fmt.Sprint(i))
			p.mu.Unlock()
		}
		cancel()
		time.Sleep(50 * time.Millisecond)
	}
}

// check verifies that the running processes are the voters, that each accepts a write, and that each has applied every
// acknowledged write once.
func (p *gossipProgram) check(step string) {
	p.t.Helper()
	p.mu.Lock()
	acknowledged := slices.Clone(p.acknowledged)
	p.mu.Unlock()

	for id, process := range p.running {
		must := func(err error) {
			p.t.Helper()
			if err != nil {
				p.t.Fatalf("%s: node %d: %v; peers: %+v", step, id, err, process.node.Peers())
			}
		}
		must(process.group.WaitReady(p.ctx))
		result, err := process.group.Read(p.ctx, nil, node.Linearizable)
		must(err)
		_, err = process.group.Propose(p.ctx, []byte(step))
		must(err)

		var counts map[string]int
		must(json.Unmarshal(result.Answer, &counts))
		for _, command := range acknowledged {
			if counts[command] != 1 {
				p.t.Fatalf("%s: node %d has applied write %s %d times", step, id, command, counts[command])
			}
		}
		m := process.group.Membership()
		isMissing := func(voter node.Member) bool { return p.running[voter.ID] == nil }
		if len(m.Voters) != len(p.running) || slices.ContainsFunc(m.Voters, isMissing) {
			p.t.Fatalf("%s: node %d has the membership %s, want %d running voters", step, id, &m, len(p.running))
		}
	}
}

func TestMembershipFromGossip(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		p := &gossipProgram{t: t, ctx: ctx, dirs: map[uint64]string{}, running: map[uint64]*gossipProcess{}}
		defer cancel()

		p.start(1)
		p.startWriting()
		defer func() {
			p.stopWriting()
			for id := range p.running {
				p.stop(id)
			}
		}()
		p.check("bootstrap")
		p.join(2, 3)
		p.check("concurrent joins")
		p.outage()
		p.check("outage")

		for _, id := range []uint64{3, 1, 2} {
			p.stop(id)
			p.join(id)
			p.check(fmt.Sprintf("node %d at a new address", id))
		}

		p.stopWriting()
		var moved []node.Member
		for id := range uint64(3) {
			p.stop(id + 1)
			moved = append(moved, node.Member{ID: id + 1, Address: nettest.Address(t)})
		}
		for _, m := range moved {
			p.startAt(m.ID, moved)
		}
		p.startWriting()
		p.announce(1, 2, 3)
		p.check("all at new addresses")

		leader := p.running[1].group.Leader()
		follower := leader%3 + 1
		if _, err := p.running[follower].group.ChangeMembership(ctx, node.Change{Remove: []uint64{follower}}, nil); err != nil {
			t.Fatal(err)
		}
		p.stop(follower)
		p.check("a follower leaves")
		p.leave(leader)
		p.check("the leader leaves")

		delete(p.dirs, follower) // this one returns with an empty directory
		p.join(leader, follower)
		p.check("both return")
		p.leave(leader)
		p.check("the leader removes a follower")

		p.stopWriting()
		if len(p.acknowledged) < 20 {
			t.Errorf("only %d writes were acknowledged", len(p.acknowledged))
		}
	})
}
