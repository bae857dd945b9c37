package replica_test

import (
	"fmt"
	"slices"
	"strings"

	pb "go.etcd.io/raft/v3/raftpb"
)

// strike has a trouble begin.
func (t *trial) strike(kind trouble) {
	h := t.anyHost()
	switch kind {
	case partition:
		t.cutLinks()
		if t.plan.troubles[slowDisk] != 0 { // what takes the place of other entries stays under way
			t.laggard().slow = 1 + t.rng.IntN(60)
		}
	case lostMessages:
		t.loseMessages()
	case longTransfer:
		t.holdTransfer()
	case memberChange:
		t.changeMembers()
	case transfer:
		t.transferLeadership()
	case lostMember:
		t.losing = true
	default:
		if !h.awake() {
			return
		}
		h.strike(kind)
	}
	t.count(troubleNames[kind])
}

// laggard returns the member with the oldest term, of several any.
func (t *trial) laggard() *host {
	last := t.anyHost()
	for _, h := range t.hosts {
		if !h.off && h.core != nil && (last.core == nil || h.core.Status().Term < last.core.Status().Term) {
			last = h
		}
	}
	return last
}

// strike has a trouble of one machine begin.
func (h *host) strike(kind trouble) {
	switch kind {
	case powerCut:
		h.cutPower()
	case slowDisk:
		h.slow = 1 + h.rng.IntN(60)
	case suspension:
		ticks := 1 + h.rng.IntN(25)
		h.asleep = ticks + 1 // one is counted at once
		if h.rng.IntN(2) == 0 {
			h.missed += int64(ticks) * randomTick
		}
		h.say("node %d stands still for %d ticks", h.id, ticks)
	case unseenLoss:
		h.loseLogEnd()
	case campaign:
		if !h.outside() {
			h.giveKept()
			_ = h.core.Campaign() // refused when a leader was just heard of
		}
	}
}

// loseForEver has a machine fail that the group can do without. Some of its messages do not leave in time.
func (h *host) loseForEver() {
	h.off = true
	if h.mayStandStill() {
		h.off = false
		return
	}
	h.losing = false
	h.count("machines that fail for ever")
	h.say("node %d fails for ever", h.id)
	h.loseMemory()
	for _, l := range slices.Clone(h.network.busy) {
		if l.from == h.id && h.rng.IntN(2) == 0 {
			h.network.take(l, len(h.network.queues[l]))
		}
	}
}

// cutPower leaves on the disk what was synced, and some of what was under way.
func (h *host) cutPower() {
	count := h.rng.IntN(len(h.unwritten) + 1)
	for _, rd := range h.unwritten[:count] {
		h.disk.write(h, rd)
	}
	h.say("node %d loses power after %d of %d appends under way", h.id, count, len(h.unwritten))
	h.loseMemory()
	h.down = 1 + h.rng.IntN(25)
}

// loseLogEnd is a power cut after which the end of the log is missing, and the member does not know it. A member that knows
// never starts a core on that log.
func (h *host) loseLogEnd() {
	last := h.disk.last()
	if last == 0 || !h.disk.loseEnd(h.rng) {
		return
	}
	h.say("node %d loses power and its log from %d to %d", h.id, h.disk.last()+1, last)
	h.checks.unseenLoss = true
	h.loseMemory()
	h.down = 1 + h.rng.IntN(25)
}

// transferLeadership asks mostly the leader to hand over, and to any machine.
func (t *trial) transferLeadership() {
	h := t.leader()
	if h == nil || t.rng.IntN(10) == 0 {
		h = t.anyHost()
	}
	if !h.awake() {
		return
	}
	h.giveKept()
	if t.rng.IntN(4) == 0 {
		h.core.HandOver()
		return
	}
	err := h.core.Transfer(t.anyHost().id)
	if err == nil && t.plan.troubles[partition] != 0 && t.rng.IntN(2) == 0 {
		t.deafen(h) // it will not hear that another one leads
	}
}

// changeMembers has an operator ask mostly the leader for up to three changes at once.
func (t *trial) changeMembers() {
	h := t.leader()
	if h == nil || t.rng.IntN(10) == 0 {
		h = t.anyHost()
	}
	if !h.awake() || h.outside() || len(h.state.members.GetVoters()) == 0 {
		return
	}
	var parts []string
	for range pick(t.rng, 1, 1, 1, 2, 3) {
		parts = append(parts, t.drawChange(h.state.members))
	}
	c := &change{what: strings.Join(parts, " "), version: h.state.version}
	t.say("node %d is asked for the change %q", h.id, c.what)
	h.giveKept()
	t.checks.asked[c] = t.now
	h.core.ChangeMembers(c)
}

// drawChange returns a change in the words of raft: v makes a voter, l a learner, r removes.
func (t *trial) drawChange(members *pb.ConfState) string {
	voter, learners := pick(t.rng, members.GetVoters()...), members.GetLearners()
	switch n := t.rng.IntN(8); {
	case n < 2:
		return fmt.Sprintf("r%d", voter)
	case n < 3:
		return fmt.Sprintf("l%d", voter)
	case n < 5 && len(learners) > 0:
		return fmt.Sprintf("v%d", pick(t.rng, learners...))
	case n < 6 && len(learners) > 0:
		return fmt.Sprintf("r%d", pick(t.rng, learners...))
	case len(memberIDs(members)) >= 7:
		return fmt.Sprintf("r%d", voter)
	}
	return fmt.Sprintf("%s%d", pick(t.rng, "l", "v"), t.newcomer().id)
}

// newcomer returns a machine that was no member yet. Ids are never used twice.
func (t *trial) newcomer() *host {
	if last := t.hosts[len(t.hosts)-1]; !t.checks.joined[last.id] {
		return last
	}
	return t.addHost(nil)
}

// tellRemoved has members that the group had before hear of their removal. An operator who sees that it is done
// switches them off, and sometimes the power of the member that has told it fails right then.
func (h *host) tellRemoved(before *pb.ConfState) {
	if !isMember(h.state.members, h.id) {
		return
	}
	for _, id := range memberIDs(before) {
		other := h.hosts[id-1]
		if isMember(h.state.members, id) {
			continue
		}
		other.removed = other.removed || !h.network.cut[[2]uint64{h.id, id}]
		if !other.off && other.leaves <= 0 {
			other.leaves = 1 + h.rng.IntN(20)
		}
		if !h.healing && h.plan.troubles[powerCut] != 0 && h.rng.IntN(4) == 0 {
			h.doomed = true
		}
	}
}
