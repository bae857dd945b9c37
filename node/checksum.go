package node

import (
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/lifeid"
	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/statemachine"
)

// Replicas of a group that answer one command in different ways have different states, and nothing in raft notices. So
// each replica sums up the answers of its state machine over blocks of the log, tells the others, and compares. A block
// ends at the same index everywhere, and says nothing about those before it: a replica that has loaded a snapshot takes
// part again from the next block on.

// checkEntries is the size of a block, in log entries.
const checkEntries = 1024

// checkEvery says which entries of a block count: states that differ show in many answers, and to sum up all of them costs more
// than 1 % of the throughput.
const checkEvery = 8

// checksKept is how many blocks of each member a replica remembers, for those that are told late.
const checksKept = 8

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checkedMachine sums up what a state machine answers. The apply stage owns it.
type checkedMachine struct {
	statemachine.Machine
	report func(index uint64, sum uint64) // of a whole block, by its last index
	block  uint64
	sum    uint32
	count  uint32
	part   bool // the beginning of the block is missing
	// resumed says that the state is that of a snapshot or of the disk: what was applied before the next command is not summed up.
	resumed bool
}

func (m *checkedMachine) Apply(meta statemachine.Meta, command []byte) ([]byte, error) {
	if block := (meta.Index - 1) / checkEntries; m.resumed {
		m.block, m.part, m.resumed = block, true, false
	} else if block != m.block {
		m.end(block)
	}
	answer, err := m.Machine.Apply(meta, command)
	if meta.Index%checkEvery != 0 {
		return answer, err
	}
	first, second := typed.ComparableAnswer(answer)
	m.sum = crc32.Update(crc32.Update(m.sum, castagnoli, first), castagnoli, second)
	m.count++
	return answer, err
}

// end begins another block.
func (m *checkedMachine) end(next uint64) {
	if !m.part && m.count > 0 {
		sum := uint64(m.count)<<32 | uint64(m.sum)
		if h, ok := m.Machine.(statemachine.Hasher); ok {
			sum ^= h.Hash()
		}
		m.report((m.block+1)*checkEntries, sum)
	}
	m.block, m.sum, m.count, m.part = next, 0, 0, false
}

// Freeze passes on the capability of the machine.
func (m *checkedMachine) Freeze() func(io.Writer) error { return statemachine.FreezeOf(m.Machine) }

// Unwrap returns the machine, which may keep its state on disk.
func (m *checkedMachine) Unwrap() statemachine.Machine { return m.Machine }

func (m *checkedMachine) Restore(r io.Reader) error {
	m.resumed = true
	return m.Machine.Restore(r)
}

// checks compares the sums of the members of a group.
type checks struct {
	mu struct {
		sync.Mutex
		sums    map[uint64]map[uint64]uint64 // by member, this one too, and index
		differs map[uint64]uint64            // members that differ from this one, and since which index
	}
}

// checked makes a machine whose answers are compared with those of the other members.
func (g *Group) checked(machine statemachine.Machine) *checkedMachine {
	return &checkedMachine{Machine: machine, report: func(index, sum uint64) {
		g.compare(g.node.id(), index, sum)
		for _, id := range g.node.registry.members() {
			r := controlRequest{Ask: askSum, Version: index, Sum: sum}
			if err := g.node.control.send(id, g.id, kindControl, 0, r); err != nil {
				g.log.Debug("checksum not told", "peer", id, "err", err)
			}
		}
	}}
}

// compare takes the sum of a member for the block that ends at an index.
func (g *Group) compare(member, index, sum uint64) {
	self := g.node.id()
	g.checks.mu.Lock()
	if g.node.programs.differ() { // and so may answers, which get another field in an upgrade
		clear(g.checks.mu.sums)
		g.checks.mu.Unlock()
		return
	}
	if member != self && !drive.IsMember(g.drive.Applier.Membership().State, member) {
		g.checks.mu.Unlock()
		return // it has left the group, so forget would not be called for it again
	}
	news := g.checks.addLocked(member, index, sum, self)
	g.checks.mu.Unlock()
	for _, peer := range news {
		detail := fmt.Sprintf("the state machines of nodes %d and %d have answered the same commands in different ways "+
			"between index %d and %d: %s", g.node.options.ID, lifeid.Member(peer), index-checkEntries+1, index, differenceAdvice)
		g.log.Error("replicas differ", "peer", peer, "detail", detail)
		g.emit(Event{Kind: ReplicasDiffer, Peer: peer, Index: index, Detail: detail})
	}
}

// differenceAdvice is what to do about replicas that differ.
const differenceAdvice = "the state machine depends on something besides its commands, such as time.Now or the order of a " +
	"map, or the memory of a machine is damaged; find it with package smtest, start a program without the fault, and " +
	"replace the member that differs from the majority"

// addLocked returns the members that turn out to differ from this one.
func (c *checks) addLocked(member, index, sum, self uint64) (news []uint64) {
	if c.mu.sums == nil {
		c.mu.sums, c.mu.differs = map[uint64]map[uint64]uint64{}, map[uint64]uint64{}
	}
	sums := c.mu.sums[member]
	if sums == nil {
		sums = map[uint64]uint64{}
		c.mu.sums[member] = sums
	}
	sums[index] = sum
	if len(sums) > checksKept {
		delete(sums, slices.Min(slices.Collect(maps.Keys(sums))))
	}
	own, known := c.mu.sums[self][index]
	if !known {
		return nil
	}
	for id, sums := range c.mu.sums {
		other, isTold := sums[index]
		if _, before := c.mu.differs[id]; isTold && other != own && !before {
			c.mu.differs[id] = index
			news = append(news, id)
		}
	}
	slices.Sort(news)
	return news
}

// forget drops what members have told that have left: they may have another state when they are added again.
func (c *checks) forget(left []uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range left {
		delete(c.mu.sums, id)
		delete(c.mu.differs, id)
	}
}

// differing tells which members have another state than this one, "" when none is known to.
func (g *Group) differing() string {
	g.checks.mu.Lock()
	defer g.checks.mu.Unlock()
	if len(g.checks.mu.differs) == 0 {
		return ""
	}
	var parts []string
	for _, id := range slices.Sorted(maps.Keys(g.checks.mu.differs)) {
		parts = append(parts, fmt.Sprintf("node %d since index %d", lifeid.Member(id), g.checks.mu.differs[id]))
	}
	return "its state differs from that of " + strings.Join(parts, " and ") + ": " + differenceAdvice
}
