package sim

import (
	"slices"
	"time"

	"github.com/connectraft/connect/internal/engine/contract"
)

// Replicated time (package clocks) never goes back, whatever the clocks of the hosts do. While the wrong
// clocks are a minority it is not ahead of the real time. Once all clocks are right again it advances at
// least as fast as the real time, from wherever it is.

const (
	// aheadMax is how far replicated time may be ahead while a minority is wrong: correct clocks differ
	// by up to a second in a run, and a clock within a second of the median is believed.
	aheadMax = int64(2*time.Second + 100*time.Millisecond)
	// lagMax is how much replicated time may lose in a change of leader.
	lagMax = 200 * time.Millisecond
)

// mayJump reports whether the wall clock of the host may jump. In some runs only a minority's may.
func (h *host) mayJump() bool {
	c := &h.w.plan.config
	return !c.fewWrong || h.id <= uint64(c.replicas-1)/2
}

// checkTime checks the time of a command that was just committed.
func (o *groupOracle) checkTime(meta contract.Meta) {
	if meta.Time.Before(o.time) {
		o.w.violated("time", "group %d: entry %d is of %v, one before it of %v", o.id, meta.Index,
			meta.Time, o.time)
	}
	o.time = meta.Time
	c := &o.w.plan.config
	o.w.outvoted = o.w.outvoted || o.w.mostMayJump()
	if ahead := meta.Time.UnixNano() - epoch - o.w.now; c.fewWrong && !o.w.wrongRate && !o.w.outvoted && ahead > aheadMax {
		o.w.violated("time", "group %d: entry %d is %v ahead of its time, by the clocks of a minority", o.id,
			meta.Index, time.Duration(ahead))
	}
}

// mostMayJump reports whether some node knows no majority of correct clocks: other members may have been
// removed, or the node may not have heard of them since it was wiped.
func (w *world) mostMayJump() bool {
	return slices.ContainsFunc(w.hosts, func(h *host) bool {
		if h.proc == nil || !h.mayJump() {
			return false
		}
		wrong, others := 1, h.proc.Members()
		for _, id := range others {
			if w.host(id).mayJump() {
				wrong++
			}
		}
		return 2*wrong > len(others)
	})
}

// correct sets the wall clock right.
func (h *host) correct() { h.setClock(1, time.Duration(h.w.now-h.local())) }

// awaitTime has a command applied in each group, and another one a second later. All clocks are right, and
// nothing else happens.
func (w *world) awaitTime() {
	before := w.sample()
	w.runUntil(w.now + int64(time.Second))
	for i, s := range w.sample() {
		passed := time.Duration(s.began - before[i].ended)
		if advanced := s.time.Sub(before[i].time); advanced < passed-lagMax {
			w.violated("time", "group %d: replicated time has advanced by %v in %v", i+1, advanced, passed)
		}
		if lag := time.Duration(epoch + s.began - s.time.UnixNano()); lag > lagMax {
			w.violated("time", "group %d: replicated time lags by %v, and all clocks are right", i+1, lag)
		}
	}
}

// sampled is the replicated time at which a command was applied.
type sampled struct {
	began, ended int64
	time         time.Time
}

// sample has a command applied in each group.
func (w *world) sample() []sampled {
	samples := make([]sampled, len(w.oracle.groups))
	for i, o := range w.oracle.groups {
		s := &samples[i]
		w.failIfUnmet("command", w.wait(w.hosts, func() string {
			if s.ended != 0 {
				return ""
			}
			if len(w.oracle.open) == 0 {
				w.oracle.begin(o.now().state.GetVoters()[0], o.id, false, false, w.plan.config.electionTime(),
					func(one *op) {
						if one.err == nil {
							*s = sampled{one.began, w.now, o.time}
						}
					})
			}
			return "group " + idString(o.id) + " applies no command"
		}))
	}
	return samples
}
