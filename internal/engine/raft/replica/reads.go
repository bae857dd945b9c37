package replica

import (
	"encoding/binary"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
)

// Read is a read that waits for its read index.
type Read interface {
	// Withdrawn reports whether the caller has stopped waiting.
	Withdrawn() bool
	// Freshness returns which confirmation the read needs. The result never changes.
	Freshness() Freshness
}

// Freshness says which confirmation a read needs. With the zero value it is linearizable: only a
// round of ReadIndex that begins after the read will do.
type Freshness struct {
	// Leased accepts the leader's lease in place of a round. The read is linearizable as long as the members' clocks
	// drift no more than Config.Lease allows for.
	Leased bool
	// MaxAge accepts this replica's last confirmed round if it started at most this long ago. The answer then
	// reflects every write that was acknowledged, on any node, before that round started.
	MaxAge time.Duration
}

// ReadRound has reads that may run once the state machine has applied Index.
type ReadRound struct {
	Index uint64
	Reads []Read
	// Confirmed is set if the reads waited for a round of ReadIndex. The caller then calls Answered when it has
	// answered them.
	Confirmed bool
}

// A replica opens one more round for each roundSpacing that its fastest round has taken, up to roundsMax. So reads between machines do
// not wait for the previous round, while rounds on a fast network stay few and large.
const (
	roundSpacing = 250 * time.Microsecond
	roundsMax    = 32
)

// reads has the reads of a replica. A round of ReadIndex serves the reads that were waiting when it started. Later reads need another
// round, because a round only proves leadership as of its start (thesis section 6.4).
type reads struct {
	next    uint64 // id of the next round; never used twice (etcd issue 20418)
	arrived []Read // since the last Ready
	waiting []Read // for the next round
	renewal bool   // start a round to renew the lease, even if no read waits
	// wantsLease is set if a leased read waits for the next round.
	wantsLease bool

	// open holds the unconfirmed rounds, the oldest first.
	open []openRound
	// fastest is the duration of the fastest round with the current leader. It is 0 until a round has needed a peer.
	fastest time.Duration

	responders responders // of rounds

	// serving is set from the confirmation of a round until the caller calls Answered: see pace.
	serving bool

	confirmed round // the newest round that was confirmed; index 0 = none
	lease     round // the newest one that the lease counts from; index 0 = none
}

// round is one round of ReadIndex.
type round struct {
	id          uint64
	began       int64  // on the clock mono of Ready
	leader      uint64 // the leader that the round asked
	term        uint64 // in which it began
	grantsLease bool   // the lease may count from it
	index       uint64 // the read index, once confirmed
}

// openRound is a round that waits for its confirmation.
type openRound struct {
	round
	reads []Read
	ticks int // since it began
}

// isFull reports whether a new round must wait for a confirmation.
func (r *reads) isFull() bool {
	return len(r.open) >= min(max(1, int(r.fastest/roundSpacing)), roundsMax)
}

// needsRound reports whether a new round should start as soon as there is a leader.
func (r *reads) needsRound() bool {
	if r.isFull() {
		return false
	}
	hasReads := len(r.waiting) > 0 && !r.serving
	return hasReads || r.renewal && !r.needsPromise()
}

// needsPromise reports whether an open round may grant a lease. Any heartbeat since its start can confirm it.
func (r *reads) needsPromise() bool {
	return slices.ContainsFunc(r.open, func(o openRound) bool { return o.grantsLease })
}

// hasOpenReads reports whether a read is waiting for the confirmation of its round.
func (r *reads) hasOpenReads() bool {
	return slices.ContainsFunc(r.open, func(o openRound) bool { return len(o.reads) > 0 })
}

// start begins a round and returns its id.
func (r *reads) start(leader, term uint64, mono int64) uint64 {
	started := round{id: r.next, began: mono, leader: leader, term: term, grantsLease: r.renewal || r.wantsLease}
	r.open = append(r.open, openRound{round: started, reads: r.waiting})
	r.waiting, r.renewal, r.wantsLease = nil, false, false
	r.next++
	return started.id
}

// tick ages the open rounds. Raft drops rounds silently (no leader, a lost message), so after limit ticks the reads
// get a new round with a new id.
func (r *reads) tick(limit int) {
	for i := range r.open {
		r.open[i].ticks++
	}
	if len(r.open) > 0 && r.open[0].ticks >= limit {
		r.retry()
	}
}

// retryAtNextTick expires the open rounds if they have asked this peer. An immediate retry could fail immediately, in a
// loop.
func (r *reads) retryAtNextTick(peer uint64, limit int) {
	if len(r.open) > 0 && r.open[0].leader == peer {
		r.open[0].ticks = limit
	}
}

// observe retries the open rounds if the leader has changed.
func (r *reads) observe(leader uint64) {
	if slices.ContainsFunc(r.open, func(o openRound) bool { return o.leader != leader }) {
		r.retry()
	}
}

// retry abandons the open rounds, and puts their reads at the head of waiting.
func (r *reads) retry() { r.waiting = extend(r.takeOpen(len(r.open)), r.waiting) }

// takeOpen removes the oldest count rounds, and returns their reads.
func (r *reads) takeOpen(count int) (taken []Read) {
	for _, o := range r.open[:count] {
		taken = extend(taken, o.reads)
	}
	r.open = slices.Delete(r.open, 0, count)
	return taken
}

// confirm closes the open round that state answers, and all earlier ones: their reads had arrived before it started too. It ignores late
// answers to abandoned rounds.
func (r *reads) confirm(state raft.ReadState, mono int64) (confirmed ReadRound, ok bool) {
	if len(state.RequestCtx) != 8 {
		return ReadRound{}, false
	}
	at := slices.IndexFunc(r.open, func(o openRound) bool { return binary.LittleEndian.Uint64(state.RequestCtx) == o.id })
	if at < 0 {
		return ReadRound{}, false
	}
	answered := r.open[at].round
	answered.index = state.Index
	if took := time.Duration(mono - answered.began); answered.leader != r.confirmed.leader || r.fastest == 0 || took < r.fastest {
		r.fastest = took
	}
	r.confirmed = answered
	if answered.grantsLease {
		r.lease = answered
	}
	confirmed = ReadRound{Index: state.Index, Reads: r.takeOpen(at + 1), Confirmed: true}
	r.serving = r.serving || len(confirmed.Reads) > 0
	return confirmed, true
}

// recent returns the index of the newest confirmed round, if that round began at most maxAge ago.
func (r *reads) recent(maxAge time.Duration, mono int64) (index uint64, ok bool) {
	ok = maxAge > 0 && r.confirmed.index != 0 && mono-r.confirmed.began <= int64(maxAge)
	return r.confirmed.index, ok
}

// scheduleReads hands out the new reads that the lease or a recent round can serve, and queues the others for the next
// round. It runs before that round starts. mono must be read after the reads arrived: with an older time, a lease
// could serve a read that started after the lease expired.
func (r *Replica) scheduleReads(mono int64, out *Ready) {
	if len(r.reads.arrived) == 0 {
		return
	}
	var leased, recent ReadRound
	waiting := r.reads.arrived[:0]
	for _, read := range r.reads.arrived {
		freshness := read.Freshness()
		if freshness.Leased && leased.Index == 0 {
			leased.Index = r.leased(mono)
			r.reads.wantsLease = r.reads.wantsLease || leased.Index == 0
		}
		if index, ok := r.reads.recent(freshness.MaxAge, mono); ok {
			recent.Index = index
			recent.Reads = append(recent.Reads, read)
		} else if freshness.Leased && leased.Index != 0 {
			leased.Reads = append(leased.Reads, read)
		} else {
			waiting = append(waiting, read)
		}
	}
	clear(r.reads.arrived[len(waiting):])
	r.reads.waiting, r.reads.arrived = extend(r.reads.waiting, waiting), nil
	for _, round := range []ReadRound{leased, recent} {
		if len(round.Reads) > 0 {
			out.Reads = append(out.Reads, round)
		}
	}
}
