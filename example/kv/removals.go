package main

// removals counts the keys that were removed, for the cursors of SCAN. It counts per period of replicated time and
// keeps the last two periods. So nodes agree soon after an upgrade from the first release, whose snapshots do not
// have the count.
type removals struct {
	period          int64 // since 1970
	current, before uint64
}

const (
	periodMicros = 10 * 60 * 1e6
	countBits    = 26 // bits of a cursor for the count: enough for over 100,000 removals a second
	countMax     = 1<<countBits - 1
	periodBits   = stampBits - countBits // bits for the period: enough for more than a day
)

// isIn reports whether a time, in microseconds since 1970, is in the current period.
func (r *removals) isIn(micros int64) bool { return micros/periodMicros == r.period }

// advance moves to the period of a command's time, given in microseconds since 1970.
func (r *removals) advance(micros int64) {
	switch passed := micros/periodMicros - r.period; {
	case passed == 1:
		r.before, r.current = r.current, 0
	case passed != 0:
		r.before, r.current = 0, 0
	}
	r.period = micros / periodMicros
}

// stamp returns the current period and count, which a cursor later passes to since.
func (r *removals) stamp() uint64 {
	return uint64(r.period)%(1<<periodBits)<<countBits | min(r.current, countMax)
}

// since returns how many keys were removed since a stamp, at least; ok is false if that is not known any more.
func (r *removals) since(stamp uint64) (removed uint64, ok bool) {
	count := stamp % (countMax + 1)
	switch passed := (uint64(r.period) - stamp>>countBits) % (1 << periodBits); {
	case count == countMax || passed > 1:
		return 0, false
	case passed == 1:
		return r.before - min(count, r.before) + r.current, true
	}
	return r.current - min(count, r.current), true
}

func (r *removals) write(out *writer) {
	out.number(r.current)
	out.number(r.before)
}

func (r *removals) read(in *reader) { r.current, r.before = in.number(), in.number() }
