package clocks_test

import (
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/clocks"
)

const (
	hour     = time.Hour
	patience = 10
)

var began = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

// machine has clocks that can be wrong.
type machine struct {
	now    time.Duration // since began
	wrong  time.Duration // how far the wall clock is ahead
	missed time.Duration // by the monotonic clock
}

func (m *machine) read() clocks.Reading {
	return clocks.Reading{Wall: m.wall(), Mono: int64(time.Second + m.now - m.missed)}
}

func (m *machine) wall() int64 { return began.Add(m.now + m.wrong).UnixNano() }

// suspend stops the monotonic clock for a while.
func (m *machine) suspend(d time.Duration) { m.now, m.missed = m.now+d, m.missed+d }

// pause stops both clocks, as those of a virtual machine that nobody tells the time afterwards.
func (m *machine) pause(d time.Duration) {
	m.suspend(d)
	m.wrong -= d
}

func TestElapsedCountsWhatTheMonotonicClockMisses(t *testing.T) {
	for name, test := range map[string]struct {
		happens     func(*machine)
		least, most time.Duration
	}{
		"time passes":            {func(m *machine) { m.now += hour }, hour, hour},
		"suspended":              {func(m *machine) { m.suspend(hour) }, hour, hour},
		"suspended and set back": {func(m *machine) { m.suspend(hour); m.wrong -= 2 * hour }, hour, 48 * hour},
		"set back":               {func(m *machine) { m.wrong -= hour }, 0, 48 * hour},
		"set forward":            {func(m *machine) { m.wrong += hour }, 0, hour},
		"held up between two clocks": {func(m *machine) { m.wrong += 200 * time.Microsecond },
			0, time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			m := &machine{}
			c := clocks.New(m.read)
			before := c.Now().Elapsed
			test.happens(m)
			passed := time.Duration(c.Now().Elapsed - before)
			if passed < test.least || passed > test.most {
				t.Errorf("%v have passed, want %v to %v", passed, test.least, test.most)
			}
			m.now += time.Second
			if again := time.Duration(c.Now().Elapsed-before) - passed; again != time.Second {
				t.Errorf("then %v have passed, want a second", again)
			}
		})
	}
}

// A wall clock whose speed alone is adjusted, as some systems do, takes no time away from leases.
func TestSlowCorrectionOfTheWallClockIsNoStep(t *testing.T) {
	m := &machine{}
	c := clocks.New(m.read)
	before := c.Now().Elapsed
	for range 1000 {
		m.now += 100 * time.Millisecond
		m.wrong -= 50 * time.Microsecond
		c.Tick(nil, patience)
	}
	if passed := time.Duration(c.Now().Elapsed - before); passed != 100*time.Second {
		t.Errorf("%v have passed, want 100 s", passed)
	}
}

// A virtual machine that was paused learns from the others that time has passed.
func TestPausedMachineHearsWhatItHasMissed(t *testing.T) {
	m, other := &machine{}, &machine{}
	c := clocks.New(m.read)
	c.Hear(2, other.wall())
	before := c.Now().Elapsed
	m.pause(hour)
	other.now += hour
	c.Hear(2, other.wall())
	if passed := time.Duration(c.Now().Elapsed - before); passed != hour {
		t.Errorf("%v have passed, want an hour", passed)
	}
}

// The connections outlive a short pause, so what the others have sent meanwhile comes in order, and each message is only
// a little newer than the one before.
func TestPausedMachineHearsWhatHasQueuedUp(t *testing.T) {
	const pause, beat = 5 * time.Second, 100 * time.Millisecond
	m, other := &machine{}, &machine{}
	c := clocks.New(m.read)
	c.Hear(2, other.wall())
	before := c.Now().Elapsed
	m.pause(pause)
	for range pause / beat {
		other.now += beat
		c.Hear(2, other.wall())
	}
	if passed := time.Duration(c.Now().Elapsed - before); passed < pause-time.Second || passed > pause {
		t.Errorf("%v have passed, want %v, or up to a second less", passed, pause)
	}
}

// member is another one in the eyes of a leader.
type member struct {
	wrong time.Duration // its wall clock
	says  says
}

type says int

const (
	itsTime says = iota
	nothing      // it is down
)

// next is the replicated time of the next entry, as how far it is ahead of the right time.
func next(c *clocks.Clock, r *clocks.Replicated, m *machine) time.Duration {
	return time.Duration(r.Next(c.Now()) - began.Add(m.now).UnixNano())
}

func TestTimeOfNewEntries(t *testing.T) {
	day := 24 * hour
	for name, test := range map[string]struct {
		own     time.Duration
		members []member
		want    time.Duration
	}{
		"alone":                                      {8 * hour, nil, 8 * hour},
		"all are right":                              {0, []member{{}, {}}, 0},
		"the leader is ahead":                        {8 * hour, []member{{}, {}}, 0},
		"the leader's clock is slow":                 {-8 * hour, []member{{}, {}}, 0},
		"the leader is ahead, one is down":           {8 * hour, []member{{}, {says: nothing}}, 0},
		"a follower is ahead":                        {0, []member{{wrong: day}, {}}, 0},
		"a follower is ahead, one is down":           {0, []member{{wrong: day}, {says: nothing}}, 0},
		"two are wrong, the leader is not":           {0, []member{{wrong: day}, {wrong: -day}}, 0},
		"two are wrong, the leader is one":           {day, []member{{wrong: -day}, {}}, 0},
		"two of five are wrong, and heard first":     {0, []member{{wrong: hour}, {wrong: day}, {says: nothing}, {says: nothing}}, 0},
		"the leader of five is wrong, two are heard": {day, []member{{}, {}, {says: nothing}, {says: nothing}}, 0},
		"a little off":                               {300 * time.Millisecond, []member{{}, {}}, 300 * time.Millisecond},
		"all others have always been down":           {hour, []member{{says: nothing}, {says: nothing}}, hour},
	} {
		t.Run(name, func(t *testing.T) {
			m := &machine{wrong: test.own}
			c, r := clocks.New(m.read), &clocks.Replicated{}
			var ids []uint64
			for i := range test.members {
				ids = append(ids, uint64(i+2))
			}
			for range patience + 1 {
				hear(c, m, test.members)
				c.Tick(ids, patience)
				m.now += 100 * time.Millisecond
			}
			if got := next(c, r, m); got != test.want {
				t.Errorf("new entries are %v ahead, want %v", got, test.want)
			}
		})
	}
}

func hear(c *clocks.Clock, m *machine, members []member) {
	for i, other := range members {
		switch id := uint64(i + 2); other.says {
		case itsTime:
			c.Hear(id, began.Add(m.now+other.wrong).UnixNano())
		}
	}
}

// A clock that is set makes no difference before the members were compared, and the warning comes once.
func TestClockOfALeaderThatIsSet(t *testing.T) {
	m, others := &machine{}, []member{{}, {}}
	c, r := clocks.New(m.read), &clocks.Replicated{}
	var told []bool
	pass := func(ticks int) {
		t.Helper()
		for range ticks {
			if ahead := next(c, r, m); ahead != 0 {
				t.Fatalf("a new entry is %v ahead", ahead)
			}
			verdict, news := c.Tick([]uint64{2, 3}, patience)
			if news {
				told = append(told, verdict.Believed)
			}
			if apart := verdict.Own.Sub(verdict.Members); news && !verdict.Believed && apart != 8*hour {
				t.Errorf("the clocks are told to be %v apart", apart)
			}
			m.now += 100 * time.Millisecond
			hear(c, m, others)
		}
	}
	hear(c, m, others)
	c.Tick([]uint64{2, 3}, patience)
	pass(20)
	m.wrong = 8 * hour
	pass(20)
	m.wrong = 0
	pass(20)
	if len(told) != 2 || told[0] || !told[1] {
		t.Errorf("told whether the clock is believed: %v", told)
	}
}

// Two of five clocks are wrong. The node that one of them belongs to hears the other wrong one first, after its own was set.
func TestWrongClockIsHeardFirst(t *testing.T) {
	m, right, wrong := &machine{}, &machine{}, &machine{wrong: 6 * time.Second}
	c, r := clocks.New(m.read), &clocks.Replicated{}
	others := []uint64{2, 3, 4, 5}
	for _, id := range others[1:] {
		c.Hear(id, right.wall())
	}
	c.Hear(2, wrong.wall())
	c.Tick(others, patience)
	m.wrong = 9 * time.Second
	for _, heard := range []struct {
		id uint64
		of *machine
	}{{2, wrong}, {3, right}, {4, right}} { // the fifth one is down
		c.Hear(heard.id, heard.of.wall())
		c.Tick(others, patience)
		if ahead := next(c, r, m); ahead != 0 {
			t.Errorf("once node %d was heard a new entry is %v ahead", heard.id, ahead)
		}
	}
}

// One of three members that are back after an outage has a slow clock. It could be the right one, so time waits for the other
// two members, but no clock is called wrong before that is certain.
func TestSlowClockAfterAnOutage(t *testing.T) {
	const slow = -24 * hour
	for name, own := range map[string]time.Duration{"the leader is right": 0, "the leader is slow": slow} {
		t.Run(name, func(t *testing.T) {
			m, others := &machine{wrong: own}, []member{{wrong: slow - own}, {}, {says: nothing}, {says: nothing}}
			c, r := clocks.New(m.read), &clocks.Replicated{}
			r.Observe(began.Add(-hour).UnixNano(), c.Now()) // the group was down for an hour
			pass := func(want time.Duration) (wrong bool) {
				t.Helper()
				for range patience + 1 {
					hear(c, m, others)
					verdict, news := c.Tick([]uint64{2, 3, 4, 5}, patience)
					wrong = wrong || news && !verdict.Believed
					m.now += 100 * time.Millisecond
				}
				if ahead := next(c, r, m); ahead != want {
					t.Errorf("new entries are %v ahead, want %v", ahead, want)
				}
				return wrong
			}
			if pass(-hour) {
				t.Error("a clock was called wrong too early")
			}
			others[2].says = itsTime
			if wrong := pass(0); wrong != (own != 0) {
				t.Errorf("the leader's clock is %v off, and called wrong: %v", own, wrong)
			}
		})
	}
}

// A node that has lost its connections, so that a minority is left, does not follow the wrong clocks in it.
func TestMinorityLeavesTimeAlone(t *testing.T) {
	m := &machine{}
	c, r := clocks.New(m.read), &clocks.Replicated{}
	others := []uint64{2, 3, 4, 5}
	hear(c, m, []member{{}, {}, {}, {}})
	c.Tick(others, patience)
	m.wrong = 9 * time.Second
	c.Now() // doubts what it has heard
	for range patience {
		c.Hear(2, began.Add(m.now+6*time.Second).UnixNano())
		c.Tick(others, patience)
		m.now += 100 * time.Millisecond
	}
	if ahead := next(c, r, m); ahead != 0 {
		t.Errorf("a new entry is %v ahead", ahead)
	}
}

// A machine that was suspended is right again at once, and nobody is told that its clock is not.
func TestSuspendedLeader(t *testing.T) {
	m, others := &machine{}, []member{{}, {}}
	c, r := clocks.New(m.read), &clocks.Replicated{}
	hear(c, m, others)
	c.Tick([]uint64{2, 3}, patience)
	m.suspend(hour)
	for range 10 { // its connections are gone
		if _, news := c.Tick([]uint64{2, 3}, patience); news {
			t.Error("it was judged by what it had heard before")
		}
		m.now += 100 * time.Millisecond
	}
	hear(c, m, others)
	c.Tick([]uint64{2, 3}, patience)
	if ahead := next(c, r, m); ahead != 0 {
		t.Errorf("a new entry is %v ahead", ahead)
	}
}

// A group whose replicated time is ahead, by what was believed once, goes on from there.
func TestReplicatedTimeAdvancesFromWhereItIs(t *testing.T) {
	m := &machine{}
	c, r := clocks.New(m.read), &clocks.Replicated{}
	c.Tick(nil, patience)
	r.Observe(began.Add(8*hour).UnixNano(), c.Now())
	for range 10 {
		m.now += time.Minute
		r.Observe(began.Add(8*hour).UnixNano(), c.Now()) // an entry that is applied late
		c.Tick(nil, patience)
		if ahead := next(c, r, m); ahead != 8*hour {
			t.Fatalf("replicated time is %v ahead, want 8 h", ahead)
		}
	}
}

// A new leader that has heard of nobody yet does not take its own clock for the time of the group.
func TestNewNodeGoesOnWithTheTimeOfTheGroup(t *testing.T) {
	m := &machine{wrong: 8 * hour}
	c, r := clocks.New(m.read), &clocks.Replicated{}
	c.Tick([]uint64{2, 3}, patience)
	r.Observe(began.UnixNano(), c.Now())
	m.now += time.Second
	if ahead := next(c, r, m); ahead != 0 {
		t.Errorf("a new entry is %v ahead", ahead)
	}
}

// A node was alone for so long that it trusts its own clock, which is wrong. The others come, and elect it before the next tick.
func TestLeaderElectedBetweenTwoTicks(t *testing.T) {
	for name, old := range map[string]bool{"new group": false, "old group": true} {
		t.Run(name, func(t *testing.T) {
			m := &machine{wrong: 8 * hour}
			c, r := clocks.New(m.read), &clocks.Replicated{}
			if old {
				r.Observe(began.UnixNano(), c.Now())
			}
			others := []uint64{2, 3, 4, 5}
			for range 2 * patience {
				c.Tick(others, patience)
			}
			hear(c, m, []member{{wrong: 9 * hour}, {}})
			if ahead := next(c, r, m); ahead != 0 {
				t.Errorf("a new entry is %v ahead", ahead)
			}
		})
	}
}

// A node without groups has no members to compare with. It must not keep what it thought then.
func TestGroupsStartAfterTheNode(t *testing.T) {
	m := &machine{wrong: 8 * hour}
	c, r := clocks.New(m.read), &clocks.Replicated{}
	c.Tick(nil, patience)
	r.Observe(began.UnixNano(), c.Now())
	c.Tick([]uint64{2, 3}, patience)
	if ahead := next(c, r, m); ahead != 0 {
		t.Errorf("a new entry is %v ahead", ahead)
	}
}

// The only voter leads although all learners have always been down, and its clock is set right after a while.
func TestLoneVoterFollowsItsClock(t *testing.T) {
	m := &machine{wrong: -8 * hour}
	c, r := clocks.New(m.read), &clocks.Replicated{}
	for range 2 * patience {
		c.Tick([]uint64{2, 3}, patience)
	}
	m.wrong = 0
	c.Tick([]uint64{2, 3}, patience)
	if ahead := next(c, r, m); ahead != 0 {
		t.Errorf("a new entry is %v ahead", ahead)
	}
}

func BenchmarkNow(b *testing.B) {
	started := time.Now()
	c := clocks.New(func() clocks.Reading {
		now := time.Now()
		return clocks.Reading{Wall: now.UnixNano(), Mono: int64(now.Sub(started))}
	})
	r := &clocks.Replicated{}
	b.ReportAllocs()
	for b.Loop() {
		r.Next(c.Now())
	}
}
