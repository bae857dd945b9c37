package drive

import (
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/clocks"
)

// silenceTest is a leader of three members with the default tick and a manual clock.
type silenceTest struct {
	*testMember
	now time.Duration
}

func newSilenceTest(t *testing.T) *silenceTest {
	s := &silenceTest{testMember: newTestMember(t)}
	s.lead()
	s.Node.Tick = 100 * time.Millisecond
	s.Node.Clock = clocks.New(func() clocks.Reading { return clocks.Reading{Wall: int64(s.now), Mono: int64(s.now)} })
	s.receiveHeartbeats()
	return s
}

func (s *silenceTest) receiveHeartbeats() {
	for _, id := range []uint64{2, 3} {
		if err := s.Node.handleHeartbeat(id, make([]byte, 3*8+1)); err != nil {
			s.t.Fatal(err)
		}
	}
}

// expectAfter advances the node's ticks, but not raft's, and checks View.CutOff.
func (s *silenceTest) expectAfter(ticks int, isCutOff bool) {
	s.t.Helper()
	for range ticks {
		s.now += s.Node.Tick
		s.Node.tickHeartbeats()
		s.Node.SuspectSilentLeaders()
	}
	if s.CutOff.Load() != isCutOff {
		s.t.Fatalf("at %v: CutOff = %v, want %v", s.now, !isCutOff, isCutOff)
	}
}

func TestCutOffWithinAnElectionTimeoutDespiteAHigherLimit(t *testing.T) {
	s := newSilenceTest(t)
	s.expectAfter(6, true)
	s.receiveHeartbeats() // raises the silence timeout to 12 ticks
	s.expectAfter(s.Node.ElectionTicks-1, false)
	s.expectAfter(1, true)
}

func TestCutOffEndsOnlyWithAHeartbeat(t *testing.T) {
	s := newSilenceTest(t)
	s.expectAfter(3, true)
	s.now += 4 * s.Node.Tick // a late tick raises the silence timeout above the time since the last heartbeat
	s.expectAfter(1, true)
	s.receiveHeartbeats()
	s.expectAfter(1, false)
}

func TestHeartbeatClearsMissedFlag(t *testing.T) {
	s := newSilenceTest(t)
	s.expectAfter(3, true)
	s.receiveHeartbeats()
	for id, p := range *s.Node.Peers.known.Load() {
		if p.isMissed.Load() {
			t.Errorf("the next heartbeat to member %d would count as missed", id)
		}
	}
}
