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

// permitTable is what a leader knows of the members that write a snapshot during which they apply nothing, or want to. Times are
// ticks of the leader's node.
//
// A permit ends by itself unless its holder says with every tick that it still needs it. A new leader knows of none, so it
// gives none for an election timeout, in which the holders tell it.
type permitTable struct {
	began      int64                    // when the leadership has
	grantedAt  map[uint64]int64         // by holder: when its permit has begun
	expiresAt  map[uint64]int64         // by holder: when its permit ends
	stuckAfter int64                    // for how many ticks a permit counts
	waiting    map[uint64]waitingMember // by member
}

// waitingMember is the wish of a member for a permit.
type waitingMember struct {
	at     int64
	newest uint64 // the index of the member's last such snapshot
}

// of returns the permits of the leadership that has begun then.
func (p *permitTable) of(began int64) *permitTable {
	if p.expiresAt == nil || p.began != began {
		*p = permitTable{began: began, grantedAt: map[uint64]int64{}, expiresAt: map[uint64]int64{}, stuckAfter: math.MaxInt64,
			waiting: map[uint64]waitingMember{}}
	}
	return p
}

// request takes a member's wish, and reports whether it has a permit now. At most spare members have one at a time, and those
// whose last snapshot is the oldest come first.
func (p *permitTable) request(from, since uint64, now, timeout int64, spare int) bool {
	p.waiting[from] = waitingMember{now, since}
	if now < p.expiresAt[from] {
		// The answer was lost, or is on its way; or the member has started again since it wrote one without a permit.
		until := p.expiresAt[from]
		delete(p.expiresAt, from)
		if p.held(now) < spare {
			p.expiresAt[from] = until
			p.grant(from, now, timeout)
			return true
		}
	}
	if now < p.began+timeout {
		return false
	}
	before := p.held(now)
	for id, a := range p.waiting {
		if id != from && now-a.at < timeout/2 && a.newest < since && now >= p.expiresAt[id] {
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
func (p *permitTable) grant(to uint64, now, timeout int64) {
	if now >= p.expiresAt[to] {
		p.grantedAt[to] = now
	}
	p.expiresAt[to] = now + permitTimeouts*timeout
}

// extend notes that a member still needs its permit, or writes its snapshot without one.
func (p *permitTable) extend(holder uint64, now, timeout int64) {
	delete(p.waiting, holder)
	p.grant(holder, now, timeout)
}

// end takes a permit back.
func (p *permitTable) end(holder uint64) {
	delete(p.expiresAt, holder)
	delete(p.waiting, holder)
}

// held returns how many permits there are, but for those of members whose state machine seems to hang.
func (p *permitTable) held(now int64) (n int) {
	for id, until := range p.expiresAt {
		if now < until && now-p.grantedAt[id] < p.stuckAfter {
			n++
		}
	}
	return n
}

// comesFirst reports whether another member writes a snapshot, or is to write one before the leader itself, whose last one
// reaches since; or whether that is not known yet.
func (p *permitTable) comesFirst(self, since uint64, now, timeout int64) bool {
	if now < p.began+timeout {
		return true
	}
	for id, a := range p.waiting {
		if id != self && now-a.at < timeout/2 && a.newest <= since {
			return true
		}
	}
	return p.held(now) > 0
}
