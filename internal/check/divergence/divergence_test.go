package divergence

import (
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/statemachine"
)

// echoMachine returns each command as its response.
type echoMachine struct{}

func (echoMachine) Apply(_ statemachine.Meta, command []byte) ([]byte, error) { return command, nil }
func (echoMachine) Query([]byte) ([]byte, error)                              { return nil, nil }
func (echoMachine) Snapshot(io.Writer) error                                  { return nil }
func (echoMachine) Restore(io.Reader) error                                   { return nil }

func newEcho(caughtUp bool) *Machine {
	m := &Machine{Machine: echoMachine{}, caughtUp: new(atomic.Bool)}
	m.caughtUp.Store(caughtUp)
	return m
}

// feed applies entries of two commands each, one entry per time step. The entry at index badAt gets a different response.
func feed(m *Machine, from, to uint64, step time.Duration, badAt uint64) {
	for i := from; i <= to; i++ {
		meta, response := statemachine.Meta{Index: i, Time: time.Unix(1000, 0).Add(time.Duration(i) * step)}, []byte{9, byte(i)}
		_, _ = m.Apply(meta, response)
		if i == badAt {
			response = []byte("odd")
		}
		_, _ = m.Apply(meta, response)
	}
}

// Replicas that are at different indexes, or have skipped entries, compare only what both have seen.
func TestCompareResponsesAtDifferentIndexes(t *testing.T) {
	for _, restored := range []uint64{3001, 3500, 4096, 10_001} {
		for badAt, want := range map[uint64]string{0: "", 12_400: "responses between index 12288 and 13304", 10_100: "a response at index 10100"} {
			reference, other := newEcho(true), newEcho(true)
			feed(reference, 1, 14_000, time.Millisecond, 0)
			feed(other, 1, 2900, time.Millisecond, 0)
			if err := other.Restore(nil); err != nil {
				t.Fatal(err)
			}
			feed(other, restored, 13_900, time.Millisecond, badAt)
			var c comparison
			if c.compareResponses(reference.responses, other.responses, func(bool) bool { return false }); c.response.what != want {
				t.Errorf("restored before %d: %q, want %q", restored, c.response.what, want)
			}
		}
	}
}

// The limits hold even if no checksums are exchanged, for example during startup with many groups.
func TestChecksumsAreBounded(t *testing.T) {
	for caughtUp, limit := range map[bool]int{false: 2 * responsesIdle, true: responsesMax} {
		m := newEcho(caughtUp)
		for i := range uint64(5000) {
			m.wantState = caughtUp
			feed(m, i+1, i+1, time.Second, 0)
			if len(m.responses) > limit || len(m.states) > statesMax || !caughtUp && len(m.states) > 0 {
				t.Fatalf("caught up: %v: %d checksums of responses and %d of states", caughtUp, len(m.responses), len(m.states))
			}
		}
		if m.trim(5000); cap(m.responses) >= 2*responsesIdle {
			t.Errorf("capacity for %d checksums is retained after all were compared", cap(m.responses))
		}
	}
}

func sumsOf(build uint64, response uint32, state ...uint64) *Checksums {
	return &Checksums{Build: build, Applied: 5, Since: 5, Responses: []responseSum{{First: 5, Last: 5, Nth: 1, Sum: response}},
		States: []stateSum{{First: 5, Last: 5, Sums: state}}}
}

func byHash(c *Checksums) *Checksums {
	c.States[0].ByHash = true
	return c
}

func replayed(c *Checksums) *Checksums {
	c.Responses[0].Replayed = true
	return c
}

// If two builds return different responses, divergence is determined by the state checksums, provided that they are comparable.
// A build may also add or change a Hash method.
func TestDivergenceDetectionAcrossBuilds(t *testing.T) {
	for _, test := range []struct {
		own, other *Checksums
		want       string
	}{
		{sumsOf(1, 1, 7), sumsOf(2, 2, 7), ""},
		{sumsOf(1, 1, 7), sumsOf(1, 2, 7), "a response at index 5"},
		{sumsOf(1, 1, 7), sumsOf(2, 2, 8), "a response at index 5 and the state at index 5"},
		{sumsOf(1, 1), sumsOf(2, 2), "a response at index 5"},
		{sumsOf(1, 1), replayed(sumsOf(2, 2)), ""},
		{sumsOf(1, 1, 7), onDisk(sumsOf(1, 1)), ""},
		{sumsOf(1, 1, 7), onDisk(sumsOf(2, 2)), "a response at index 5"},
		{sumsOf(1, 1, 7), onDisk(replayed(sumsOf(1, 2))), "a response at index 5"},
		{sampled(sumsOf(1, 1, 7), 3), sampled(onDisk(sumsOf(1, 1)), 3), ""},
		{sampled(sumsOf(1, 1, 7), 3), sampled(onDisk(sumsOf(1, 1)), 4), "the state at index 5"},
		{sampled(sumsOf(1, 1, 7), 3), sampled(sumsOf(1, 1, 8), 3), "the state at index 5"},
		{sampled(onDisk(sumsOf(1, 1)), 3), sumsOf(2, 1, 7), ""}, // release 0.5 sends no sample
		{sampled(onDisk(sumsOf(1, 1)), 3), onDisk(sumsOf(2, 1)), ""},
		{sampled(onDisk(sumsOf(1, 1)), 3), byHash(sumsOf(2, 1, 7)), ""},
		{sampled(sumsOf(1, 1, 7), 3), sumsOf(2, 1, 8), "the state at index 5"},
		{byHash(sumsOf(1, 1, 7)), onDisk(byHash(sumsOf(2, 2, 7))), ""},
		{byHash(sumsOf(1, 1, 7)), onDisk(byHash(sumsOf(1, 1, 8))), "the state at index 5"},
		{sumsOf(1, 1, 7), byHash(sumsOf(2, 1, 8)), ""},
		{byHash(sumsOf(1, 1, 7)), byHash(sumsOf(2, 1, 8)), ""},
		{byHash(sumsOf(1, 1, 7)), byHash(sumsOf(1, 1, 8)), "the state at index 5"},
		{byHash(sumsOf(1, 1, 7)), byHash(sumsOf(2, 2, 8)), "a response at index 5 and the state at index 5"},
	} {
		var c comparison
		if c.update(test.own, test.other, time.Now()); c.diverged() != (test.want != "") || c.diverged() && c.report(2).What != test.want {
			t.Errorf("%+v and %+v: %q, want %q", test.own, test.other, c.report(2).What, test.want)
		}
	}
	if NewDetector(nil).build == 0 {
		t.Error("this build has no checksum")
	}
}

func sampled(c *Checksums, sums ...uint64) *Checksums {
	c.States[0].Sample = sums
	return c
}

func onDisk(c *Checksums) *Checksums {
	c.OnDisk = true
	return c
}

// The digest of a large Go map is only its length, so equal partial digests do not show that a difference has ended.
func TestOnlyACompleteComparisonWithdrawsAReport(t *testing.T) {
	var c comparison
	for i, step := range []struct {
		own, other uint64
		isPartial  bool
		want       bool
	}{
		{own: 1, other: 1, isPartial: true, want: false},
		{own: 1, other: 2, want: true},
		{own: 3, other: 3, isPartial: true, want: true},
		{own: 4, other: 4, want: false},
	} {
		state := func(sum uint64) []stateSum {
			return []stateSum{{First: uint64(i + 1), Last: uint64(i + 1), Sums: []uint64{sum}, Partial: step.isPartial}}
		}
		c.compareStates(state(step.own), state(step.other))
		if c.diverged() != step.want {
			t.Errorf("after %+v: diverged = %t", step, c.diverged())
		}
	}
}
