package clocks

import (
	"maps"
	"slices"
	"time"
)

// far is how far a wall clock may be from those of the other members and still be believed.
const far = int64(time.Second)

// firmTicks is for how many ticks in a row a verdict must stand before it is told: what the other members
// say may have been on its way for a while.
const firmTicks = 3

// members is what a node knows of the clocks of the other members.
type members struct {
	others []uint64 // as of the last tick
	heard  map[uint64]sample
	mute   map[uint64]bool // those that do not tell the time; they count for no majority
	// awaited counts the ticks of a new node that has heard of no other member. Until it has, or has waited
	// for long enough, it trusts no clock, and replicated time goes on from where it was.
	awaited int

	// doubtful counts the ticks since the samples were doubted.
	doubtful int

	wrong bool // the last verdict that was told
	other int  // ticks in a row with another one
}

// sample is what a member has told of its wall clock.
type sample struct {
	ahead int64 // of the monotonic clock of this node, less the time that the message took
	// least is what ahead has risen from, but for what different speeds of the clocks explain.
	least int64
	at    int64 // when the message came, by the monotonic clock
	// doubted is set when the monotonic clock may have stood still since.
	doubted bool
}

// speeds is by which part of the time that passes a clock may gain on another one while their speeds are adjusted.
const speeds = 4

// follow compares a new sample with the one before, and returns how much time the monotonic clock has missed, if that is
// more than far. After a pause many messages may have queued up, each of them only a little newer than the one before.
func (s *sample) follow(before sample) (missed int64) {
	if least := before.least + min(s.at-before.at, far)/speeds; s.ahead-least <= far {
		s.least = min(s.ahead, least)
		return 0
	}
	return s.ahead - before.least
}

func (m *members) doubt() {
	m.doubtful = 0
	for id, s := range m.heard {
		s.doubted = true
		m.heard[id] = s
	}
}

// Hear takes what the wall clock of another member was when it sent a message that has just arrived; 0 = it
// does not tell, as nodes of older versions.
func (c *Clock) Hear(member uint64, wall int64) {
	now := c.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.members.awaited = awaitedLong
	if wall == 0 {
		delete(c.members.heard, member)
		c.members.mute[member] = true
		return
	}
	delete(c.members.mute, member)
	ahead := wall - now.Mono
	s := sample{ahead: ahead, least: ahead, at: now.Mono}
	if before, known := c.members.heard[member]; known && !before.doubted {
		// Either the member's clock was set, or both clocks of this machine stood still: a virtual machine
		// that was paused learns the time from nobody else until NTP tells it.
		if missed := s.follow(before); missed != 0 {
			c.leap(now.Reading, missed)
		}
	}
	c.members.heard[member] = s
	if slices.Contains(c.members.others, member) {
		c.judge(now) // the member may make a leader of this node before the next tick
	}
}

// awaitedLong is more than anybody waits.
const awaitedLong = 1 << 30

// Verdict is whether a node believes its own wall clock.
type Verdict struct {
	Believed bool
	Own      time.Time // what the wall clock of the node shows
	Members  time.Time // what it would show if it agreed with a majority of the members
}

// Tick decides which clock the node trusts: the latest time that a majority of the members has reached, or its own wall clock if
// that is close. So a minority of wrong clocks never moves replicated time ahead, whichever members are heard.
//
// While some members are not heard, the time may be too early: two clocks that agree against one can be the two wrong ones of
// five. Of the two errors only this one can be made up for, because replicated time never goes back. It can leave out the hours
// for which a whole group was down, until most members are back.
//
// others are the other members, patience is for how many ticks a new node waits to hear from one of them. Tick is called once a
// tick, and reports whether its verdict is news.
func (c *Clock) Tick(others []uint64, patience int) (v Verdict, news bool) {
	now := c.Now()
	own := now.ahead()
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.elapsed.Load(); e.agrees(now.Reading) { // some systems adjust the speed of the wall clock alone
		c.elapsed.Store(&elapsed{ahead: own, leaped: e.leaped})
	}
	m := &c.members
	m.keep(others)
	if len(others) > 0 && len(m.heard) == 0 && m.awaited < patience {
		m.awaited++
		c.trusted.Store(0)
		return Verdict{}, false
	}
	m.doubtful++
	v, firm := c.judge(now)
	return v, firm && m.isNews(!v.Believed)
}

// judge decides which clock the node trusts, and reports whether the verdict may be told. The caller holds mu.
func (c *Clock) judge(now Moment) (v Verdict, firm bool) {
	all, doubted, majority := c.members.clocks()
	firm = len(all) > 0 || len(doubted) == 0
	switch known := len(all) + len(doubted) + 1; {
	case len(all) == 0:
		all = doubted
	case len(doubted) > 0 && c.members.doubtful <= firmTicks:
		return Verdict{}, false // the first to be heard again may be those that are wrong
	case len(all)+1 < majority && known >= majority:
		return Verdict{}, false // it has lost the majority, so it does not lead
	}
	own := now.ahead()
	all = append(all, own)
	slices.Sort(all)
	// A majority has reached earliest, and a majority has not passed latest. Both are the median once all are heard.
	earliest, latest := all[max(0, len(all)-majority)], all[min(len(all), majority)-1]
	nearest := min(max(own, earliest), latest)
	v = Verdict{Believed: max(own-nearest, nearest-own) <= far, Own: time.Unix(0, now.Wall),
		Members: time.Unix(0, now.Mono+nearest)}
	if max(own-earliest, earliest-own) <= far {
		earliest = own
	}
	c.trusted.Store(earliest)
	return v, firm
}

// keep takes over who the other members are, and forgets all but these.
func (m *members) keep(others []uint64) {
	m.others = append(m.others[:0], others...)
	maps.DeleteFunc(m.heard, func(id uint64, _ sample) bool { return !slices.Contains(others, id) })
	maps.DeleteFunc(m.mute, func(id uint64, _ bool) bool { return !slices.Contains(others, id) })
}

// clocks returns how far the clocks of the other members are ahead, those that are doubted apart, and how many members,
// this one included, are a majority.
func (m *members) clocks() (ahead, doubted []int64, majority int) {
	members := 1
	for _, id := range m.others {
		if m.mute[id] {
			continue
		}
		members++
		if s, known := m.heard[id]; known && s.doubted {
			doubted = append(doubted, s.ahead)
		} else if known {
			ahead = append(ahead, s.ahead)
		}
	}
	return ahead, doubted, members/2 + 1
}

func (m *members) isNews(wrong bool) bool {
	if wrong == m.wrong {
		m.other = 0
		return false
	}
	if m.other++; m.other < firmTicks {
		return false
	}
	m.wrong, m.other = wrong, 0
	return true
}
