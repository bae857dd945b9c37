package statemachine

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/system/codec"
)

// These limits must not change, or existing logs would replay differently.
const (
	// ticksPerGrace is the number of log entries that a group needs in each grace period before a deadline.
	ticksPerGrace = 10
	// toleranceMin is how late such an entry may always be.
	toleranceMin = int64(500 * time.Millisecond)
	outagesMax   = 16
)

// grace delays the timers of one field after outages; see [Grace]. It derives them from the times of log entries, so it is the same on
// every replica. All times are replicated times in Unix nanoseconds. The zero value delays nothing.
type grace struct {
	period int64
	// lastEntry is the time of the last log entry that could fire timers, or that activated a version.
	lastEntry int64
	// outages holds those whose grace period has not ended, oldest first.
	outages []outage
}

// outage delays the timers whose deadlines are after its start.
type outage struct{ start, graceEnd int64 }

// nextTick returns when the group needs a log entry to show that it is available. first is the earliest deadline.
func (g *grace) nextTick(first int64) int64 {
	if g.period == 0 {
		return math.MaxInt64
	}
	return max(g.lastEntry+g.period/ticksPerGrace, max(first, 0)-g.period)
}

// observe records a log entry. first is the earliest deadline, or math.MaxInt64.
func (g *grace) observe(now, first int64, period time.Duration) {
	if late := now - g.nextTick(first); late > max(g.period/ticksPerGrace, toleranceMin) {
		for i := range g.outages {
			g.outages[i].graceEnd += late
		}
		if len(g.outages) < outagesMax {
			g.outages = append(g.outages, outage{start: g.lastEntry})
		}
		g.outages[len(g.outages)-1].graceEnd = now + g.period
	}
	g.outages = slices.DeleteFunc(g.outages, func(o outage) bool { return o.graceEnd <= now })
	g.period, g.lastEntry = int64(period), now
	if period == 0 {
		*g = grace{}
	}
}

// cutoff returns the latest deadline that may fire at the last entry.
func (g *grace) cutoff(now int64) int64 {
	if len(g.outages) > 0 {
		return g.outages[0].start
	}
	return now
}

// fireTime returns when a deadline fires if there is no further outage.
func (g *grace) fireTime(deadline int64) int64 {
	at := deadline
	for _, o := range g.outages {
		if o.start < deadline {
			at = max(at, o.graceEnd)
		}
	}
	return at
}

// encodeGraces encodes the elements of s.graces that have a period. Each starts with the length and the name of its timer, because
// a new field can change its position. Uvarints follow: its period and last entry, the number of its outages, and their times.
func (s *schedule) encodeGraces() (dst []byte) {
	for i, g := range s.graces {
		if g.period == 0 {
			continue
		}
		dst = codec.AppendString(dst, s.fields[i].name)
		numbers := []int64{g.period, g.lastEntry, int64(len(g.outages))}
		for _, o := range g.outages {
			numbers = append(numbers, o.start, o.graceEnd)
		}
		for _, n := range numbers {
			dst = binary.AppendUvarint(dst, uint64(n))
		}
	}
	return dst
}

// parseGraces is the inverse of encodeGraces.
func (s *schedule) parseGraces(src []byte) error {
	for r := codec.NewReader(src); !r.Done(); {
		name := r.String()
		i := slices.IndexFunc(s.fields, func(f timerField) bool { return f.name == name })
		g := grace{period: int64(r.Uvarint()), lastEntry: int64(r.Uvarint())}
		for range min(r.Uvarint(), outagesMax) {
			g.outages = append(g.outages, outage{int64(r.Uvarint()), int64(r.Uvarint())})
		}
		if r.Failed() || i < 0 {
			return errors.New("the grace periods do not match the timers of this program")
		}
		s.graces[i] = g
	}
	return nil
}

// observeEntry records a log entry for each timer that has or had a grace period.
func (m *machine) observeEntry(now int64) {
	for i, f := range m.schedule.fields {
		g, period := &m.schedule.graces[i], m.gracePeriod(f.name)
		if period == 0 && g.period == 0 {
			continue
		}
		first, isPending := f.first()
		if !isPending {
			first.UnixNano = math.MaxInt64
		}
		g.observe(now, first.UnixNano, period)
	}
}

// gracePeriod returns the grace period of a timer in the active version, or 0.
func (m *machine) gracePeriod(timer string) (period time.Duration) {
	for _, r := range m.commands.rules {
		if r.timer == timer && r.declaration.AppliesIn(m.commands.version) && !m.ignoresGrace {
			period = max(period, r.grace)
		}
	}
	return period
}

// IgnoreGrace disables all grace periods. It is for package smtest, whose shards receive log entries at different times.
func (m *machine) IgnoreGrace() { m.ignoresGrace = true }
