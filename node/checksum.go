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

// Replicas that answer the same command differently have diverged, and raft does not notice. So each
// replica computes a checksum of its state machine's answers for each block of the log, sends it to the
// other members, and compares. Blocks end at the same indexes on all members, and a checksum does not
// depend on earlier blocks, so a replica that has loaded a snapshot takes part again from the next block
// on.

// checkEntries is the size of a block, in log entries.
const checkEntries = 1024

// checkEvery is the sampling interval: only every checkEvery-th entry is checksummed. Diverged states
// show in many answers, and checksumming all of them costs more than 1 % of the throughput.
const checkEvery = 8

// checksKept is how many checksums of each member a replica keeps, since members report a block at
// different times.
const checksKept = 8

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checkedMachine checksums the answers of a state machine. The apply stage owns it.
type checkedMachine struct {
	statemachine.Machine
	report  func(index uint64, sum uint64) // called for each complete block, with its last index
	block   uint64
	sum     uint32
	count   uint32
	partial bool // the beginning of the block is missing
	// resumed says that the state was just loaded from a snapshot or from disk, so the checksum lacks
	// the commands before the next one.
	resumed bool
}

func (m *checkedMachine) Apply(meta statemachine.Meta, command []byte) ([]byte, error) {
	if block := (meta.Index - 1) / checkEntries; m.resumed {
		m.block, m.partial, m.resumed = block, true, false
	} else if block != m.block {
		m.finishBlock(block)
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

// finishBlock reports the current block, if it is complete, and starts block next.
func (m *checkedMachine) finishBlock(next uint64) {
	if !m.partial && m.count > 0 {
		sum := uint64(m.count)<<32 | uint64(m.sum)
		if h, ok := m.Machine.(statemachine.Hasher); ok {
			sum ^= h.Hash()
		}
		m.report((m.block+1)*checkEntries, sum)
	}
	m.block, m.sum, m.count, m.partial = next, 0, 0, false
}

// Freeze forwards to the wrapped machine, if that can freeze.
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
		sums    map[uint64]map[uint64]uint64 // by member (including this one), then by index
		differs map[uint64]uint64            // members that differ from this one, and since which index
	}
}

// checked wraps a machine so that its answers are compared with those of the other members.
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

// compare records a member's checksum for the block that ends at index, and reports members that differ.
func (g *Group) compare(member, index, sum uint64) {
	self := g.node.id()
	g.checks.mu.Lock()
	if g.node.programs.differ() { // during an upgrade answers may differ too, by a new field
		clear(g.checks.mu.sums)
		g.checks.mu.Unlock()
		return
	}
	if member != self && !drive.IsMember(g.drive.Applier.Membership().State, member) {
		g.checks.mu.Unlock()
		return // it has left the group, and forget would never remove the entry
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

// addLocked records a checksum and returns the members that are newly found to differ from this one.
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

// forget drops the checksums of members that have left: they may have a different state when they are
// added again.
func (c *checks) forget(left []uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range left {
		delete(c.mu.sums, id)
		delete(c.mu.differs, id)
	}
}

// differing describes which members are known to have a different state than this one, "" if none is.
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
