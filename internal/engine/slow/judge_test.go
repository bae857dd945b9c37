package slow

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
)

const ms = time.Millisecond

var (
	healthy  = Sample{Sync: ms, Late: ms / 10}
	badDisk  = Sample{Sync: 400 * ms, Late: ms / 10}
	starved  = Sample{Sync: ms, Late: 40 * ms}
	idle     = Sample{Late: ms / 10}
	noReport = Sample{Late: -1} // the member is down, or runs an earlier release
)

// sampleInput holds the inputs that determine a member's sample.
type sampleInput struct {
	second int
	id     uint64
	leads  bool
}

// scenario describes one group, initially led by member 1. Every member has a Judge, and receives its peers' reports one period late.
type scenario struct {
	members   int // default 3
	seconds   int // default 600
	sample    func(sampleInput) Sample
	preferred uint64 // takes the leadership whenever it does not avoid leading, as the balancer does
	full      uint64
	declines  bool           // every transfer fails
	manual    map[int]uint64 // targets of manual transfers, by second

	want        string // the expected transfers, as second:from>to
	slowMembers string // the members that are reported as slow at the end
	neverSlow   bool   // no member is slow at any time
}

func (s scenario) run() (moves []string, slowMembers []string, everSlow bool) {
	g := Group{ID: 1, Leader: 1}
	for id := range uint64(max(3, s.members)) {
		g.Voters = append(g.Voters, id+1)
	}
	judges, started := make([]Judge, len(g.Voters)+1), make([][]uint64, len(g.Voters)+1)
	received := map[uint64]Report{}
	for second := 1; second <= max(600, s.seconds); second++ {
		if to := s.manual[second]; to != 0 {
			g.Leader = to
		}
		if s.preferred != 0 && !received[s.preferred].Avoids && second%10 == 0 {
			g.Leader = s.preferred
		}
		sent, now := map[uint64]Report{}, g
		slowMembers = nil
		for _, id := range g.Voters {
			sample := s.sample(sampleInput{second, id, id == now.Leader})
			if sample == noReport {
				continue
			}
			peers := map[uint64]Report{}
			for peer, r := range received {
				if peer != id {
					peers[peer] = r
				}
			}
			v := judges[id].Step(Input{Self: id, Sample: sample, Peers: peers, Began: started[id], Full: id == s.full,
				Groups: func() []Group { return []Group{now} }})
			if r, _ := ParseReport(v.Report.Append(nil)); r != nil {
				sent[id] = *r
			}
			if started[id] = v.Moves; len(v.Moves) > 0 {
				moves = append(moves, fmt.Sprintf("%d:%d>%d", second, id, v.Heirs[0]))
				if !s.declines {
					g.Leader = v.Heirs[0]
				}
			}
			if v.Slow {
				everSlow, slowMembers = true, append(slowMembers, fmt.Sprint(id, map[bool]string{true: "stays"}[v.Stays]))
			}
		}
		received = sent
	}
	return moves, slowMembers, everSlow
}

// when returns a sampler that yields bad if the predicate holds, starting at second 21, and healthy otherwise.
func when(bad Sample, is func(sampleInput) bool) func(sampleInput) Sample {
	return func(m sampleInput) Sample {
		if m.second > 20 && is(m) {
			return bad
		}
		return healthy
	}
}

// each gives every member its own sample from second 21 on.
func each(samples ...Sample) func(sampleInput) Sample {
	return func(m sampleInput) Sample { return when(samples[m.id-1], func(sampleInput) bool { return true })(m) }
}

func TestSlowLeaderTransfers(t *testing.T) {
	fulltest.Only(t)
	leads := func(m sampleInput) bool { return m.leads }
	for name, s := range map[string]scenario{
		"a slow disk":             {sample: each(badDisk, healthy, healthy), want: "26:1>2", slowMembers: "1"},
		"a starved processor":     {sample: each(starved, healthy, healthy), want: "26:1>2", slowMembers: "1"},
		"starved without writes":  {sample: each(Sample{Late: 40 * ms}, idle, idle), want: "26:1>2", slowMembers: "1"},
		"a slow follower":         {sample: each(healthy, badDisk, healthy), slowMembers: "2"},
		"a slow member of five":   {members: 5, sample: each(badDisk, badDisk, healthy, healthy, healthy), want: "26:1>3", slowMembers: "1 2"},
		"a leader that is busy":   {sample: each(Sample{Sync: ms, Late: 80 * ms, Busy: true}, healthy, healthy), neverSlow: true},
		"busy on a slow disk":     {sample: each(Sample{Sync: 400 * ms, Busy: true}, healthy, healthy), want: "26:1>2", slowMembers: "1"},
		"the others are busy":     {sample: each(starved, Sample{Late: 40 * ms, Busy: true}, Sample{Late: 40 * ms, Busy: true}), neverSlow: true},
		"a slightly slower disk":  {sample: each(Sample{Sync: 15 * ms}, healthy, healthy), neverSlow: true},
		"three times as slow":     {sample: each(Sample{Sync: 300 * ms}, Sample{Sync: 100 * ms}, Sample{Sync: 100 * ms}), neverSlow: true},
		"no quorum is faster":     {sample: each(badDisk, badDisk, healthy), neverSlow: true},
		"the peers are starved":   {sample: each(Sample{Sync: 100 * ms}, starved, starved), neverSlow: true},
		"a peer does not report":  {sample: each(badDisk, noReport, healthy), neverSlow: true},
		"a peer's disk is full":   {sample: each(badDisk, healthy, healthy), full: 2, slowMembers: "1stays"},
		"a pause of five seconds": {sample: when(badDisk, func(m sampleInput) bool { return m.leads && m.second%60 < 5 }), neverSlow: true},
		"all slow down and recover, the leader first and last": {neverSlow: true,
			sample: when(badDisk, func(m sampleInput) bool {
				return m.second >= 32 && m.second < 100 || m.leads && m.second >= 30 && m.second < 101
			})},
		"the peers do not write": {neverSlow: true, sample: func(m sampleInput) Sample {
			return map[bool]Sample{true: badDisk, false: idle}[m.leads]
		}},
		"a write every four seconds": {want: "44:1>2", slowMembers: "1", sample: func(m sampleInput) Sample {
			if m.second%4 != 0 {
				return idle
			}
			return each(badDisk, healthy, healthy)(m)
		}},
		"the disk recovers": {sample: when(badDisk, func(m sampleInput) bool { return m.id == 1 && m.second < 100 }), want: "26:1>2"},
		"two disks are slow in turn": {want: "26:1>2 205:2>1", slowMembers: "2",
			sample: when(badDisk, func(m sampleInput) bool { return m.id == 1 && m.second < 100 || m.id == 2 && m.second >= 200 })},

		"load follows the leadership": {seconds: 10_000, sample: when(starved, leads), want: "26:1>2", slowMembers: "2stays"},
		"load follows the leadership, five members": {members: 5, seconds: 10_000, sample: when(starved, leads),
			want: "26:1>2 32:2>3", slowMembers: "3stays"},
		"load follows the leadership, preferred leader": {seconds: 10_000, preferred: 1, sample: when(starved, leads),
			want: "26:1>2", slowMembers: "2stays"},
		"intermittent load": {seconds: 10_000, want: "26:1>2 305:2>1 605:1>2",
			sample: when(starved, func(m sampleInput) bool { return m.leads && m.second%300 < 60 })},
		"a preferred leader with a slow disk": {preferred: 1, sample: each(badDisk, healthy, healthy), want: "26:1>2", slowMembers: "1"},
		"a preferred leader that is slow only while it leads": {seconds: 5000, preferred: 1,
			sample: when(starved, func(m sampleInput) bool { return m.leads && m.id == 1 }), want: "26:1>2 105:1>2 595:1>2 4445:1>2"},

		"an operator chooses the slow member": {sample: each(badDisk, healthy, healthy), manual: map[int]uint64{100: 1},
			want: "26:1>2 159:1>2", slowMembers: "1"},
		"no member takes over": {declines: true, sample: when(badDisk, func(m sampleInput) bool { return m.id == 1 && m.second < 150 }),
			want: "26:1>2 87:1>2 148:1>2"},
	} {
		t.Run(name, func(t *testing.T) {
			moves, slowMembers, everSlow := s.run()
			if got, want := fmt.Sprint(moves, slowMembers), fmt.Sprintf("[%s] [%s]", s.want, s.slowMembers); got != want {
				t.Errorf("transfers and slow members = %s, want %s", got, want)
			}
			if everSlow && s.neverSlow {
				t.Error("a member was reported as slow, want none")
			}
		})
	}
}

// A node transfers a bounded number of groups at a time, and only groups in which a quorum is faster.
func TestManyGroups(t *testing.T) {
	groups := []Group{{ID: 0, Leader: 1, Voters: []uint64{1, 2, 4}}}
	for id := range uint64(2*MovesMax + 1) {
		groups = append(groups, Group{ID: id + 1, Leader: 1, Voters: []uint64{1, 2, 3}})
	}
	fast := Report{Delays: Delays{Sync: ms}}
	in := Input{Self: 1, Sample: badDisk, Peers: map[uint64]Report{2: fast, 3: fast}, Groups: func() []Group { return groups }}
	var j Judge
	var counts []int
	for range samplesBad + 3 {
		in.Began = j.Step(in).Moves
		if slices.Contains(in.Began, 0) {
			t.Error("transferred a group without a faster quorum")
		}
		counts = append(counts, len(in.Began))
	}
	if got, want := counts[samplesBad-1:], []int{MovesMax, MovesMax, 1, 0}; !slices.Equal(got, want) {
		t.Errorf("transfers per period = %v, want %v", got, want)
	}
}

func TestParseReportWithExtraOrMissingFields(t *testing.T) {
	want := Report{Delays: Delays{Sync: 400 * ms, Late: ms}, Avoids: true}
	b := want.Append(nil)
	if got, _ := ParseReport(append(b, "a later field"...)); got == nil || *got != want {
		t.Errorf("ParseReport with an extra field = %+v, want %+v", got, want)
	}
	for n := range len(b) {
		if got, _ := ParseReport(b[:n]); got != nil {
			t.Errorf("ParseReport(%d of %d bytes) = %+v, want nil", n, len(b), got)
		}
	}
}
