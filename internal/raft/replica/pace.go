package replica

// pace improves batching by delaying the leader's next entry until the previous entry is applied. reads.serving
// does the same for ReadIndex requests.
//
// Clients usually send their next command as soon as they receive a response. If the leader built the next entry as
// soon as the previous one was durable, it would just miss those commands. The clients would split into two
// alternating sets, which doubles the number of entries.
//
// The delay is short if the followers' disks are as fast as the leader's. It is skipped if commit and apply take
// much longer than the local append (distant members, a slow state machine), or if the queue holds more commands
// than fit into one proposal.
type pace struct {
	// awaitedIndex is the index that must be applied before the next entry is built, or 0.
	awaitedIndex uint64

	// sampled is the index of the entry whose latency is being sampled, or 0.
	sampled uint64
	// packed and durable are the monotonic times at which the sampled entry was built and became durable locally.
	// durable is 0 until then.
	packed, durable int64
	// appendLatency and applyLatency are moving averages, in nanoseconds, of the time from built to durable and from
	// durable to applied.
	appendLatency, applyLatency int64
}

// paceWeight sets the moving averages: a new measurement counts for 1/paceWeight.
const paceWeight = 8

// onPacked records that the leader has built an entry of commands.
func (p *pace) onPacked(index uint64, mono int64) {
	p.awaitedIndex = index
	if p.sampled == 0 {
		p.sampled, p.packed, p.durable = index, mono, 0
	}
}

// onDurable records that an append is durable locally.
func (p *pace) onDurable(mono int64) {
	if p.sampled != 0 && p.durable == 0 {
		p.durable = mono
	}
}

// onApplied records the new applied index.
func (p *pace) onApplied(applied uint64, mono int64) {
	if p.sampled == 0 || p.durable == 0 || applied < p.sampled {
		return
	}
	p.appendLatency += (p.durable - p.packed - p.appendLatency) / paceWeight
	p.applyLatency += (mono - p.durable - p.applyLatency) / paceWeight
	p.sampled = 0
}

// waits reports whether the next entry must be delayed, given the applied index.
func (p *pace) waits(applied uint64) bool {
	return p.awaitedIndex > applied && p.applyLatency <= 2*p.appendLatency
}

// IsPaced reports whether the leader's next entry waits for an acknowledgement of applied entries.
func (r *Replica) IsPaced() bool { return r.pace.waits(r.members.applied.index) }
