package drive

import "math"

// permitTimeouts is for how many election timeouts a permit lasts. One that goes to the next member too early stops a part of the
// service, and one that goes there too late costs nothing.
const permitTimeouts = 3

// A state machine may hang while it writes its snapshot, and its node goes on saying that it needs the permit. So a permit counts
// only for some time: stuckTimeouts election timeouts if it is not known how long nothing is applied during a snapshot, and then
// stuckFactor times that, but at least hungTimeouts.
const (
	stuckTimeouts = 60
	stuckFactor   = 4
	hungTimeouts  = 10
)

// permits is what a leader knows of the members that write a snapshot during which they apply nothing, or want to. Times are
// ticks of the leader's node.
//
// A permit ends by itself unless its holder says with every tick that it still needs it. A new leader knows of none, so it
// gives none for an election timeout, in which the holders tell it.
type permits struct {
	began int64            // when the leadership has
	since map[uint64]int64 // by holder: when its permit has begun
	until map[uint64]int64 // by holder: when its permit ends
	stuck int64            // for how many ticks a permit counts
	asks  map[uint64]ask   // by member
}

// ask is the wish of a member for a permit.
type ask struct {
	at    int64
	since uint64 // the index of the member's last such snapshot
}

// of returns the permits of the leadership that has begun then.
func (p *permits) of(began int64) *permits {
	if p.until == nil || p.began != began {
		*p = permits{began: began, since: map[uint64]int64{}, until: map[uint64]int64{}, stuck: math.MaxInt64,
			asks: map[uint64]ask{}}
	}
	return p
}

// request takes a member's wish, and reports whether it has a permit now. At most spare members have one at a time, and those
// whose last snapshot is the oldest come first.
func (p *permits) request(from, since uint64, now, timeout int64, spare int) bool {
	p.asks[from] = ask{now, since}
	if now < p.until[from] {
		// The answer was lost, or is on its way; or the member has started again since it wrote one without a permit.
		until := p.until[from]
		delete(p.until, from)
		if p.held(now) < spare {
			p.until[from] = until
			p.grant(from, now, timeout)
			return true
		}
	}
	if now < p.began+timeout {
		return false
	}
	before := p.held(now)
	for id, a := range p.asks {
		if id != from && now-a.at < timeout/2 && a.since < since && now >= p.until[id] {
			before++
		}
	}
	if before >= spare {
		return false
	}
	p.grant(from, now, timeout)
	return true
}

// grant gives a member a permit, or has the one last longer that it has.
func (p *permits) grant(to uint64, now, timeout int64) {
	if now >= p.until[to] {
		p.since[to] = now
	}
	p.until[to] = now + permitTimeouts*timeout
}

// extend notes that a member still needs its permit, or writes its snapshot without one.
func (p *permits) extend(holder uint64, now, timeout int64) {
	delete(p.asks, holder)
	p.grant(holder, now, timeout)
}

// end takes a permit back.
func (p *permits) end(holder uint64) {
	delete(p.until, holder)
	delete(p.asks, holder)
}

// held returns how many permits there are, but for those of members whose state machine seems to hang.
func (p *permits) held(now int64) (n int) {
	for id, until := range p.until {
		if now < until && now-p.since[id] < p.stuck {
			n++
		}
	}
	return n
}

// comesFirst reports whether another member writes a snapshot, or is to write one before the leader itself, whose last one
// reaches since; or whether that is not known yet.
func (p *permits) comesFirst(self, since uint64, now, timeout int64) bool {
	if now < p.began+timeout {
		return true
	}
	for id, a := range p.asks {
		if id != self && now-a.at < timeout/2 && a.since <= since {
			return true
		}
	}
	return p.held(now) > 0
}
