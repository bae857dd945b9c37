package drive

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/lifeid"
	"github.com/connectraft/connect/transport"
	"github.com/connectraft/connect/wal"
)

// A group that cannot begin by itself asks its peers. Its log is empty (founding.go), has a hole, or begins after a snapshot that is
// lost. In the last two cases it still knows its promises, so the life goes on.
//
// A hole with intact entries after it is filled from any peer: two logs that have an entry of the same term at one index
// are the same up to there (thesis section 3.5, Log Matching), so a peer's entries fit when its entry at the first
// intact index has the term of ours. If a majority cannot fill it, the end of the log counts as lost.

// Repair asks the other members on behalf of a group that cannot begin by itself. It belongs to the goroutine that begins
// the group, and afterwards takes what other nodes say of a cluster that this node has begun.
type Repair struct {
	driver *Driver
	begun  int64 // when it began to ask, as Peers.Ticks

	tick     int               // how many ticks the current question has taken
	now      int64             // the tick of the last Step
	early    bool              // that Step was not the first in its tick: an answer caused it
	damage   *wal.DamageError  // the hole that is being filled; nil = none is
	cannot   map[uint64]bool   // peers that cannot fill it
	missing  []uint64          // the members that the log was told to be missing
	full     int               // for how many turns it waits for room on the disk
	newUntil int64             // the last tick at which no peer had told that the cluster has begun
	called   atomic.Bool       // a raft message has come
	wanted   atomic.Uint64     // the lowest index of a snapshot that the group needs to begin; 0 = it needs none
	taking   atomic.Bool       // a snapshot is being received
	term     atomic.Uint64     // the term of the peer that sent the snapshot
	terms    answers[Position] // how far peers are
	wasNew   answers[bool]     // they have said that nothing has happened
	entries  answers[fetched]  // of peers, about the present hole
}

// fetched is what a peer has of a hole.
type fetched struct {
	first   uint64
	entries []*pb.Entry // empty = it cannot help
}

// answers has the newest answer of each peer. Any goroutine may add one.
type answers[T any] struct {
	all atomic.Pointer[map[uint64]T] // replaced as a whole
}

func (a *answers[T]) get() map[uint64]T {
	if all := a.all.Load(); all != nil {
		return *all
	}
	return nil
}

// add notes an answer if it is to take the place of the one before.
func (a *answers[T]) add(peer uint64, answer T, better func(before T) bool) {
	for {
		all := a.all.Load()
		next := map[uint64]T{}
		if all != nil {
			next = maps.Clone(*all)
		}
		if before, ok := next[peer]; ok && !better(before) {
			return
		}
		next[peer] = answer
		if a.all.CompareAndSwap(all, &next) {
			return
		}
	}
}

func (a *answers[T]) take() map[uint64]T {
	if all := a.all.Swap(nil); all != nil {
		return *all
	}
	return nil
}

// NewRepair begins to ask.
func NewRepair(d *Driver) *Repair {
	now := d.Node.Peers.Ticks()
	return &Repair{driver: d, begun: now, newUntil: now}
}

// askAgainTicks is after how many ticks a peer that did not answer is asked again.
const askAgainTicks = 10

// Step goes on as far as it can without a further answer. It is called again after a tick, and when Shell.Answered says
// so, until it reports that the group has begun or returns an error.
//
// A full disk does not end the group: it begins when there is room.
func (r *Repair) Step() (done bool, err error) {
	now := r.driver.Node.Peers.Ticks()
	r.early, r.now = r.tick != 0 && now == r.now, now
	if r.full > 0 {
		r.full--
		return false, nil
	}
	done, err = r.step()
	if !errors.Is(err, wal.ErrDiskFull) {
		return done, err
	}
	r.driver.Log.Warn("the group waits for room on the disk to begin", "err", err)
	r.full = askAgainTicks
	return false, nil
}

func (r *Repair) step() (done bool, err error) {
	d := r.driver
	switch {
	case d.Node.Ending() != nil || d.Node.Failed.Load():
		return false, nil
	case d.life != d.Node.ID():
		asks, err := d.Start() // with the new log
		return !asks && err == nil, err
	case d.New.Load() && !r.found():
		return false, nil
	}
	for d.Wal().Damage() != nil {
		if filled, err := r.fill(); !filled {
			return false, err
		}
	}
	if r.wanted.Load() != 0 {
		r.askForSnapshot()
		return false, nil
	}
	if err := r.takeTerm(); err != nil {
		return false, err
	}
	switch err = d.begin(); {
	case errors.Is(err, errNoSnapshot):
		r.wantSnapshot()
	case !errors.Is(err, errLifeOver):
		r.forgetEntries()
		return err == nil, err
	}
	return false, nil
}

// forgetEntries drops what peers have sent for a hole once the group has begun. All of them are asked, and one answer fills
// the hole: the others may come later, and each may have repairBytesMax.
func (r *Repair) forgetEntries() {
	if r.driver.Begun.Load() {
		r.entries.take()
	}
}

func none(uint64) bool { return false }

// beginQuestion makes the present Step ask the peers.
func (r *Repair) beginQuestion() { r.tick, r.early = 0, false }

// isDue reports whether the present Step asks the peers. A Step that an answer caused does not: with many peers, all of
// them would be asked again as fast as they answer.
func (r *Repair) isDue() bool { return !r.early && r.tick%askAgainTicks == 0 }

func (r *Repair) endTurn() {
	if !r.early {
		r.tick++
	}
}

// fill goes on with the first hole of the log, and reports whether that is filled.
func (r *Repair) fill() (bool, error) {
	d := r.driver
	if r.damage == nil {
		r.damage, r.cannot = d.Wal().Damage(), map[uint64]bool{}
		d.Log.Warn("log damaged, asking the peers", "damage", r.damage)
		d.Shell.Emit(Event{Kind: DamageFound, Index: r.damage.FirstIndex, Detail: r.damage.Error()})
		r.beginQuestion()
		r.entries.take()
	}
	for _, peer := range slices.Sorted(maps.Keys(r.entries.get())) {
		answer := r.entries.get()[peer]
		if answer.first != r.damage.FirstIndex || r.cannot[peer] {
			continue // a late answer about another hole, or one that was looked at
		}
		filled, err := r.try(peer, answer.entries)
		if filled || err != nil {
			r.damage = nil
			return filled, err
		}
		r.cannot[peer] = true
	}
	cannot := func(peer uint64) bool { return r.cannot[peer] }
	if !isHole(r.damage) || IsMajority(r.members(), cannot) {
		_ = d.Node.EndLife(d.ID, fmt.Errorf("the other members cannot give what is missing: %w", r.damage))
		return false, nil
	}
	question := binary.LittleEndian.AppendUint64(nil, r.damage.FirstIndex)
	question = binary.LittleEndian.AppendUint64(question, r.damage.Resume)
	r.ask(KindFetch, question, cannot)
	r.ask(KindAskTerm, nil, none) // for the members
	r.tellMissing()
	r.endTurn()
	return false, nil
}

func (r *Repair) try(peer uint64, entries []*pb.Entry) (bool, error) {
	d := r.driver
	if len(entries) == 0 {
		return false, nil
	}
	err := d.Node.Process.OnLog(func() error { return d.Node.Wal().Mend(d.ID, entries) })
	switch {
	case err == nil:
		last := entries[len(entries)-1].GetIndex()
		d.Log.Info("log repaired", "from", peer, "first", entries[0].GetIndex(), "last", last)
		d.Shell.Emit(Event{Kind: DamageRepaired, Peer: peer, Index: last})
		return true, nil
	case errors.Is(err, wal.ErrInvalid):
		d.Log.Warn("entries of a peer do not fit the hole", "from", peer, "err", err)
		return false, nil
	}
	return false, err
}

// members are those that the peer has told which has come furthest, or else those that this node knows by itself.
func (r *Repair) members() *pb.ConfState {
	told, newest := r.terms.get(), Position{Members: r.driver.knownMembers()}
	for _, id := range sortedKeys(told) {
		if p := told[id]; len(p.Members.GetVoters()) > 0 && (p.Term > newest.Term || p.Term == newest.Term && p.Last > newest.Last) {
			newest = p
		}
	}
	return newest.Members
}

// Waits is whom a Repair waits for, as members.
type Waits struct {
	Answered, Missing []uint64
	Unheard           []uint64 // nodes that are to join
}

// Waits returns whom the group waits for.
func (r *Repair) Waits() Waits {
	told := r.terms.get()
	w := Waits{Answered: lifeid.Members(sortedKeys(told))}
	if r.driver.New.Load() {
		w.Missing, w.Unheard = lifeid.Members(r.unanswered()), r.unheard()
		return w
	}
	w.Missing = lifeid.Members(slices.DeleteFunc(OtherVoters(r.members(), r.driver.Node.ID()), func(id uint64) bool {
		return told[id].Members != nil
	}))
	return w
}

// Told returns how far each peer is that has answered.
func (r *Repair) Told() map[uint64]Position { return r.terms.get() }

// ask sends a question, every few turns, to the peers that are not done. One that is not connected is asked again the next
// time.
func (r *Repair) ask(kind transport.Kind, question []byte, done func(uint64) bool) {
	if !r.isDue() {
		return
	}
	for _, id := range r.peers() {
		if !done(id) {
			r.send(id, kind, question)
		}
	}
}

func (r *Repair) send(to uint64, kind transport.Kind, question []byte) {
	if err := r.driver.Node.Network.Send(to, r.driver.ID, kind, question); err != nil {
		r.driver.Log.Debug("peer not asked", "peer", to, "err", err)
	}
}

// peers are all nodes that may know something of the group.
func (r *Repair) peers() []uint64 { return slices.Sorted(slices.Values(r.driver.Node.Network.Peers())) }

// tellMissing writes into the log which members have not answered, whenever that has changed.
func (r *Repair) tellMissing() {
	if r.tick == 0 || !r.isDue() {
		return
	}
	if w := r.Waits(); !slices.Equal(w.Missing, r.missing) {
		r.missing = w.Missing
		level := slog.LevelWarn
		if r.driver.New.Load() {
			level = slog.LevelInfo // as a rule the cluster starts for the first time
		}
		r.driver.Log.Log(context.Background(), level, "the group waits for members to tell how far they are",
			"answered", w.Answered, "missing", w.Missing)
	}
}

// A log that begins after a snapshot is of no use without one that reaches it. When those on the disk are all damaged or
// gone, a peer sends its own before the group begins. What that holds was committed, so it is as good as the one that is
// lost, whichever node sends it: the log goes on after it, or, if it ends before or holds another entry there, begins anew
// after it. Nothing that this node has acknowledged is forgotten. But it takes over the term of that
// peer. Otherwise an append from the leader of an earlier term, which may lack entries committed since, would look as if a disk
// had lost them.
//
//	ask snapshot: u64 lowest index that is of use

// wantSnapshot begins to ask for a snapshot.
func (r *Repair) wantSnapshot() {
	wanted := r.driver.Wal().Mark().Index
	r.driver.Log.Warn("no usable snapshot reaches the log: asking the peers for one", "log_begins", wanted+1)
	r.driver.Shell.Emit(Event{Kind: DamageFound, Index: wanted, Detail: "no usable snapshot reaches the log"})
	r.beginQuestion()
	r.wanted.Store(wanted)
	r.askForSnapshot()
}

func (r *Repair) askForSnapshot() {
	if peers := r.peers(); r.isDue() && len(peers) > 0 && !r.taking.Load() {
		r.send(peers[r.tick/askAgainTicks%len(peers)], KindAskSnapshot,
			binary.LittleEndian.AppendUint64(nil, r.wanted.Load()))
	}
	r.endTurn()
}

// Wanted returns the lowest index of a snapshot that the group needs to begin; 0 = it needs none.
func (r *Repair) Wanted() uint64 { return r.wanted.Load() }

// TakesSnapshot reports whether a snapshot of a peer is to be stored that no leader has sent. Then StoredSnapshot is
// called when it is, or cannot be.
func (r *Repair) TakesSnapshot(index uint64) bool {
	return r != nil && r.wanted.Load() != 0 && index >= r.wanted.Load() && r.taking.CompareAndSwap(false, true)
}

// StoredSnapshot takes the result of storing the snapshot that m names.
func (r *Repair) StoredSnapshot(from uint64, m *pb.Message, err error) {
	r.taking.Store(false)
	if err == nil {
		r.driver.Shell.Emit(Event{Kind: DamageRepaired, Peer: from, Index: m.GetSnapshot().GetMetadata().GetIndex()})
		r.term.Store(m.GetLogTerm())
		r.wanted.Store(0)
		r.driver.Shell.Answered()
	}
}

// takeTerm takes over the term of the peer that sent the snapshot.
func (r *Repair) takeTerm() error {
	d, term := r.driver, r.term.Load()
	state := d.Wal().State()
	if term <= state.Term {
		return nil
	}
	state.Term, state.Vote = term, 0
	return d.Node.Process.Append(wal.Update{Group: d.ID, State: &state})
}
