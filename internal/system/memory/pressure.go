package memory

// Pressure is what a shortage of memory stops. Each level includes the lower ones. Node heartbeats carry the value, so the numbers
// must not change.
//
// Connect cannot know whether a timer or an effect's result grows the state or frees memory. It therefore stops them only if the heap
// keeps growing at the previous level. Timers stop first, so that effects can still drain the outboxes that timers have filled.
type Pressure uint8

// The levels of pressure.
const (
	NoPressure Pressure = iota
	WritesRejected
	TimersSuspended
	EffectsPaused // a typed service receives ticks only to clean its feeds
)

func (p Pressure) String() string {
	return [...]string{"none", "writes rejected", "timers suspended", "timers suspended and effects paused"}[p]
}

// escalation derives the pressure from the live heap of a node that is over its threshold. Each level starts one step above the heap
// at which the previous level started. Fixed thresholds would let one burst skip to EffectsPaused, where nothing drains.
//
// The zero value is the state of a node that is below its threshold.
type escalation struct {
	level Pressure
	// ceiling holds, for each level up to the current one, the live heap above which the next level starts.
	ceiling [EffectsPaused + 1]int64
}

// update moves to the level for a live heap, which is at least WritesRejected.
func (e *escalation) update(live, step int64) {
	if e.level < EffectsPaused && live > e.ceiling[e.level] {
		e.level++
		e.ceiling[e.level] = live + step
	}
	for e.level > WritesRejected && live < e.ceiling[e.level-1]-step/2 {
		e.level--
	}
}
