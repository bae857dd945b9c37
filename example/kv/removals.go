package main

// removals counts deleted keys for SCAN cursors. Only the current and previous period of replicated time are counted, so replicas
// converge soon after an upgrade from the first release, whose snapshots lack the counts.
type removals struct {
	period            int64 // number of periods since the Unix epoch
	current, previous uint64
}

const (
	periodMicros = 10 * 60 * 1e6
	countBits    = 26 // cursor bits for the count: enough for over 100,000 removals per second
	countMax     = 1<<countBits - 1
	periodBits   = stampBits - countBits // cursor bits for the period: enough for more than a day
)

// inCurrentPeriod reports whether a time, in Unix microseconds, is in the current period.
func (r *removals) inCurrentPeriod(micros int64) bool { return micros/periodMicros == r.period }

// advance rotates the counters to the period that contains the given time.
func (r *removals) advance(micros int64) {
	switch passed := micros/periodMicros - r.period; {
	case passed == 1:
		r.previous, r.current = r.current, 0
	case passed != 0:
		r.previous, r.current = 0, 0
	}
	r.period = micros / periodMicros
}

// stamp encodes the current period and count for a cursor.
func (r *removals) stamp() uint64 {
	return uint64(r.period)%(1<<periodBits)<<countBits | min(r.current, countMax)
}

// since returns the number of keys removed since stamp was taken. ok is false if the stamp is too old or its count overflowed.
func (r *removals) since(stamp uint64) (removed uint64, ok bool) {
	count := stamp % (countMax + 1)
	switch passed := (uint64(r.period) - stamp>>countBits) % (1 << periodBits); {
	case count == countMax || passed > 1:
		return 0, false
	case passed == 1:
		return r.previous - min(count, r.previous) + r.current, true
	}
	return r.current - min(count, r.current), true
}

func (r *removals) write(out *writer) {
	out.uvarint(r.current)
	out.uvarint(r.previous)
}

func (r *removals) read(in *reader) { r.current, r.previous = in.uvarint(), in.uvarint() }
