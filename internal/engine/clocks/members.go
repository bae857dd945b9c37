package clocks

import (
	"maps"
	"slices"
	"time"
)

// maxSkew is how far a wall clock may be from those of the other members and still be believed.
const maxSkew = int64(time.Second)

// firmTicks is for how many consecutive ticks a new verdict must hold before it is reported, because the other
// members' messages may have been delayed.
const firmTicks = 3

// members is what a node knows of the clocks of the other members.
type members struct {
	others []uint64 // as of the last tick
	heard  map[uint64]sample
	// waitedTicks counts the ticks since the start in which no other member was heard. Until one is heard, or the
	// wait times out, the node trusts no clock, and replicated time continues from where it was.
	waitedTicks int

	// staleTicks counts the ticks since the samples were marked stale.
	staleTicks int

	wrong         bool // the last reported verdict did not believe the own wall clock
	contraryTicks int  // consecutive ticks with the opposite verdict
}

// sample is the last wall clock time that a member has sent.
type sample struct {
	ahead int64 // that time minus this node's monotonic clock; too low by the message's delay
	// least is the baseline for detecting a jump: the lowest ahead so far, raised by the drift that is possible since.
	least int64
	at    int64 // when the message came, by the monotonic clock
	// stale is set if this node's monotonic clock may have stood still since the message came.
	stale bool
}

// driftDivisor bounds the drift: while clocks are being slewed, one gains at most 1/driftDivisor of the elapsed time
// on another.
const driftDivisor = 4

// missedSince compares a new sample with the previous one and sets its baseline. It returns how much time the
// monotonic clock seems to have missed, or 0 if that is within maxSkew. It compares with the baseline because many
// messages may queue up during a pause, each only a little newer than the previous one.
func (s *sample) missedSince(before sample) (missed int64) {
	if least := before.least + min(s.at-before.at, maxSkew)/driftDivisor; s.ahead-least <= maxSkew {
		s.least = min(s.ahead, least)
		return 0
	}
	return s.ahead - before.least
}

func (m *members) markStale() {
	m.staleTicks = 0
	for id, s := range m.heard {
		s.stale = true
		m.heard[id] = s
	}
}

// Hear records the wall clock time in a message that has just arrived from another member.
func (c *Clock) Hear(member uint64, wall int64) {
	now := c.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.members.waitedTicks = waitOver
	ahead := wall - now.Mono
	s := sample{ahead: ahead, least: ahead, at: now.Mono}
	if before, known := c.members.heard[member]; known && !before.stale {
		// Either the member's clock was set, or both clocks of this machine stood still. Until NTP corrects it, a
		// virtual machine that was paused can notice the pause only in this way.
		if missed := s.missedSince(before); missed != 0 {
			c.leap(now.Reading, missed)
		}
	}
	c.members.heard[member] = s
	if slices.Contains(c.members.others, member) {
		c.judge(now) // this node may be elected before the next tick
	}
}

// waitOver is a value of waitedTicks beyond any patience.
const waitOver = 1 << 30

// Verdict is whether a node believes its own wall clock.
type Verdict struct {
	Believed bool
	Own      time.Time // what the wall clock of the node shows
	Members  time.Time // what it would show if it agreed with a majority of the members
}

// Tick decides which clock the node trusts: the latest time that a majority of the members has reached, or its own wall clock if
// that is close. So a minority of wrong clocks never moves replicated time ahead, whichever members are heard.
//
// While some members are not heard, the trusted time may be too early: two clocks that agree against a third can be
// the two wrong ones of five. Too early is the better error, because replicated time can catch up but never goes
// back. So after a whole group was down for hours, replicated time may omit those hours until most members are back.
//
// Call Tick once per tick. others are the other members, and patience is for how many ticks a node that has just
// started waits to hear from one of them. news is true if the verdict has changed.
func (c *Clock) Tick(others []uint64, patience int) (v Verdict, news bool) {
	now := c.Now()
	own := now.ahead()
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.elapsed.Load(); e.agrees(now.Reading) { // some systems adjust the speed of the wall clock alone
		c.elapsed.Store(&elapsed{ahead: own, leaped: e.leaped})
	}
	m := &c.members
	m.setOthers(others)
	if len(others) > 0 && len(m.heard) == 0 && m.waitedTicks < patience {
		m.waitedTicks++
		c.trusted.Store(0)
		return Verdict{}, false
	}
	m.staleTicks++
	v, firm := c.judge(now)
	return v, firm && m.isNews(!v.Believed)
}

// judge decides which clock the node trusts, and reports whether the verdict is firm enough to report. The caller holds mu.
func (c *Clock) judge(now Moment) (v Verdict, firm bool) {
	all, stale, majority := c.members.clocks()
	firm = len(all) > 0 || len(stale) == 0
	switch known := len(all) + len(stale) + 1; {
	case len(all) == 0:
		all = stale
	case len(stale) > 0 && c.members.staleTicks <= firmTicks:
		return Verdict{}, false // the first members to be heard again may have the wrong clocks
	case len(all)+1 < majority && known >= majority:
		return Verdict{}, false // this node hears no majority, so it does not lead
	}
	own := now.ahead()
	all = append(all, own)
	slices.Sort(all)
	// A majority has reached earliest, and a majority has not passed latest. Both are the median once all are heard.
	earliest, latest := all[max(0, len(all)-majority)], all[min(len(all), majority)-1]
	nearest := min(max(own, earliest), latest)
	v = Verdict{Believed: max(own-nearest, nearest-own) <= maxSkew, Own: time.Unix(0, now.Wall),
		Members: time.Unix(0, now.Mono+nearest)}
	if max(own-earliest, earliest-own) <= maxSkew {
		earliest = own
	}
	c.trusted.Store(earliest)
	return v, firm
}

// setOthers sets the other members, and forgets the samples of former ones.
func (m *members) setOthers(others []uint64) {
	m.others = append(m.others[:0], others...)
	maps.DeleteFunc(m.heard, func(id uint64, _ sample) bool { return !slices.Contains(others, id) })
}

// clocks returns sample.ahead of the other members, with stale samples in a separate list, and the size of a majority
// of all members including this one.
func (m *members) clocks() (ahead, stale []int64, majority int) {
	for _, id := range m.others {
		if s, known := m.heard[id]; known && s.stale {
			stale = append(stale, s.ahead)
		} else if known {
			ahead = append(ahead, s.ahead)
		}
	}
	return ahead, stale, (len(m.others)+1)/2 + 1
}

func (m *members) isNews(wrong bool) bool {
	if wrong == m.wrong {
		m.contraryTicks = 0
		return false
	}
	if m.contraryTicks++; m.contraryTicks < firmTicks {
		return false
	}
	m.wrong, m.contraryTicks = wrong, 0
	return true
}
