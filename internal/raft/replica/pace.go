package replica

// pace makes a leader's next entry wait until the commands of the previous one are answered. reads.answering does the
// same for read rounds.
//
// Clients usually send their next command as soon as they have an answer. If the next entry is packed as soon as the
// previous one is durable, it misses the commands of clients that are about to get their answers. Then the clients
// split into two halves that take turns, and there are twice as many entries as needed. If the other members' disks are
// as fast as this one's, the answers come soon. Waiting costs more than it saves if they take much longer than the
// append itself (distant members, a slow state machine), or if more commands wait than one proposal takes. Then entries
// follow each other as fast as the disk takes them.
type pace struct {
	newest uint64 // index of the entry whose answers the next entry waits for; 0 = none

	// One entry at a time is timed. All times are in ns, on the monotonic clock.
	watched uint64 // its index; 0 = none
	packed  int64  // when it was packed
	durable int64  // when the append was acknowledged here; 0 = not yet
	appends int64  // how long appends take, on average
	answers int64  // how long after that the answers are out, on average
}

// paceWeight sets the moving averages: a new measurement counts for 1/paceWeight.
const paceWeight = 8

// onPacked notes a new entry of commands.
func (p *pace) onPacked(index uint64, mono int64) {
	p.newest = index
	if p.watched == 0 {
		p.watched, p.packed, p.durable = index, mono, 0
	}
}

// onDurable notes that an append is durable here.
func (p *pace) onDurable(mono int64) {
	if p.watched != 0 && p.durable == 0 {
		p.durable = mono
	}
}

// onApplied notes that entries up to applied are answered.
func (p *pace) onApplied(applied uint64, mono int64) {
	if p.watched == 0 || p.durable == 0 || applied < p.watched {
		return
	}
	p.appends += (p.durable - p.packed - p.appends) / paceWeight
	p.answers += (mono - p.durable - p.answers) / paceWeight
	p.watched = 0
}

// waits reports whether the next entry has to wait, when entries up to applied are answered.
func (p *pace) waits(applied uint64) bool { return p.newest > applied && p.answers <= 2*p.appends }

// awaitsResponses reports whether the leader's next entry waits for an acknowledgement of applied entries.
func (r *Replica) awaitsResponses() bool { return r.pace.waits(r.members.applied.index) }
