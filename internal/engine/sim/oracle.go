package sim

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/cluster/placement"
	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
)

// oracle knows everything that was ever committed, and what every operation of a client must see.
type oracle struct {
	w         *world
	groups    []*groupOracle
	ops       []*op // by id, from 1
	open      []*op
	elections int
	// hasLostCommits is set once a quorum was rolled back. The committed log then stops growing, and is not compared with the replicas.
	hasLostCommits bool
}

// firstIndex is the first entry of a log: a group begins after an imaginary snapshot at 1.
const firstIndex = 2

// groupOracle is the reference for one group: the committed log, applied to a machine of its own.
type groupOracle struct {
	w                 *world
	id                uint64
	leaders           leaders
	seen              map[indexTerm]matched
	data              map[indexTerm]payload
	committed         []entryID        // from firstIndex on
	configs           []configuration  // committed ones, in their order
	asked             []*change        // by the operator, or by a node itself
	used              map[uint64]bool  // hosts that were members, or were requested as members
	steps             []placement.Step // that any planner has sent for this shard
	quorumChecked     uint64
	machine           *machine
	stage             *apply.State    // around the machine
	states            []uint64        // hash of the state after each committed entry
	cells             map[byte][]past // every cell a key ever had
	time              time.Time       // of the last command
	floor             uint64          // the highest index that a client has been told
	floors            []floor         // the history of floor
	blockingSnapshots blockingSnapshots

	appliedVersions map[uint64]uint64 // the highest membership version that each replica has ever applied
}

type payload struct {
	kind pb.EntryType
	data []byte
}

// floor is the highest index that a client has been told, from a time on.
type floor struct {
	at    int64
	index uint64
}

// told raises the floor to an index that a client has been told.
func (o *groupOracle) told(index uint64) {
	if index > o.floor {
		o.floor = index
		o.floors = append(o.floors, floor{o.w.now, index})
	}
}

// floorAt is what the floor was at a time.
func (o *groupOracle) floorAt(at int64) uint64 {
	i, _ := slices.BinarySearchFunc(o.floors, at+1, func(f floor, at int64) int {
		return cmp.Compare(f.at, at)
	})
	if i == 0 {
		return 0
	}
	return o.floors[i-1].index
}

// past is the cell that a key had from an index on.
type past struct {
	index uint64
	cell  []byte
}

func newOracle(w *world, groups int) *oracle {
	o := &oracle{w: w}
	for id := range groups {
		g := &groupOracle{w: w, id: uint64(id + 1), leaders: leaders{}, appliedVersions: map[uint64]uint64{},
			seen: map[indexTerm]matched{}, data: map[indexTerm]payload{}, machine: newMachine(w.plan.subject),
			cells: map[byte][]past{}, used: map[uint64]bool{}, blockingSnapshots: blockingSnapshots{}}
		g.stage = apply.New(reference{g.machine, g})
		if g.isShard() {
			g.bootstrap(&pb.ConfState{}) // until noteShardBootstrap
		} else {
			g.bootstrap(w.first())
		}
		for _, id := range w.first().GetVoters() {
			g.used[id] = true
		}
		o.groups = append(o.groups, g)
	}
	return o
}

// bootstrap sets the group's initial members.
func (o *groupOracle) bootstrap(members *pb.ConfState) {
	o.stage.Init(apply.Position{Index: firstIndex - 1, Term: 1, Members: members}, nil)
	o.configs = []configuration{{firstIndex - 1, members, o.stage.Membership()}}
}

// reference is the machine of an oracle: it records what is applied. The session logic decides which
// commands in the log are applied; a test of internal/engine/raft/apply checks that against a model.
type reference struct {
	*machine
	o *groupOracle
}

func (r reference) Apply(meta contract.Meta, command []byte) ([]byte, error) {
	r.o.checkTime(meta)
	answer, err := r.machine.Apply(meta, command)
	if err != nil {
		return nil, err
	}
	key := command[9]
	r.o.cells[key] = append(r.o.cells[key], past{meta.Index, answer})
	r.o.w.oracle.committedCommand(r.o, meta.Index, command, answer)
	return answer, nil
}

func (o *oracle) group(id uint64) *groupOracle { return o.groups[id-1] }

func (o *groupOracle) last() uint64            { return firstIndex - 1 + uint64(len(o.committed)) }
func (o *groupOracle) at(index uint64) entryID { return o.committed[index-firstIndex] }

// learn keeps the payloads of entries, for when one of them is committed.
func (o *groupOracle) learn(entries []*pb.Entry) {
	for _, e := range entries {
		at := indexTerm{e.GetIndex(), e.GetTerm()}
		if _, ok := o.data[at]; !ok {
			o.data[at] = payload{e.GetType(), e.GetData()}
		}
	}
}

// commit adds the next committed entry and applies it to the reference.
func (o *groupOracle) commit(index uint64, id entryID) {
	o.committed = append(o.committed, id)
	p := o.data[indexTerm{index, id.term}]
	e := &pb.Entry{Type: &p.kind, Index: &index, Term: &id.term, Data: p.data}
	var members *pb.ConfState
	if p.kind != pb.EntryNormal {
		members = o.commitChange(index, p.data)
	}
	if err := o.stage.ApplyEntry(toPresentEntry(e), members, nil); err != nil {
		o.w.violated("state machine safety", "group %d: %v", o.id, err)
	}
	if p.kind != pb.EntryNormal {
		o.configs = append(o.configs, o.now().after(index, members, p.data))
	}
	o.states = append(o.states, o.machine.hash())
	if o.w.isSharded() && !o.isShard() {
		o.w.noteShardBootstrap()
	}
}

// cellAt is what a query for key answers at index.
func (o *groupOracle) cellAt(key byte, index uint64) []byte {
	list := o.cells[key]
	low, high := 0, len(list)
	for low < high {
		if mid := (low + high) / 2; list[mid].index <= index {
			low = mid + 1
		} else {
			high = mid
		}
	}
	if low == 0 {
		return cell{}.encode()
	}
	return list[low-1].cell
}

// committedCommand records the index of a client's command. A command is in the log at most once, and
// not at all if its client was told "not applied".
func (o *oracle) committedCommand(g *groupOracle, index uint64, command, answer []byte) {
	id := commandID(command)
	if id == 0 || id > uint64(len(o.ops)) {
		o.w.violated("exactly once", "group %d, entry %d has command %d, which nobody sent", g.id,
			index, id)
	}
	op := o.ops[id-1]
	if op.group != g.id || !bytes.Equal(op.payload, command) {
		o.w.violated("exactly once", "group %d, entry %d has another command %d than was sent", g.id,
			index, id)
	}
	if op.index != 0 {
		o.w.violated("exactly once", "group %d has command %d in entry %d and in entry %d", g.id, id,
			op.index, index)
	}
	if op.ended && op.outcome == drive.NotApplied {
		o.w.violated("outcome", "group %d, entry %d has command %d, whose client was told that it "+
			"is not applied", g.id, index, id)
	}
	op.index, op.reference = index, answer
}

// applied checks the state of a replica against the reference: equal states at equal indexes (thesis
// figure 3.2, State Machine Safety).
func (o *oracle) applied(g *group, index uint64) {
	if o.hasLostCommits {
		return
	}
	r := o.group(g.id)
	if index > r.last() {
		o.w.violated("order", "node %d, group %d applies entry %d, committed are %d", g.p.h.id, g.id,
			index, r.last())
	}
	if got, want := g.machine.hash(), r.states[index-firstIndex]; got != want {
		o.w.violated("state machine safety", "node %d, group %d has state %x behind entry %d, the "+
			"reference has %x", g.p.h.id, g.id, got, index, want)
	}
}

// restored checks a restored snapshot against the replay of the log up to its index (thesis section
// 5.1).
func (o *oracle) restored(g *group, index uint64) {
	if o.hasLostCommits {
		return
	}
	r := o.group(g.id)
	if index < firstIndex-1 || index > r.last() {
		o.w.violated("snapshots", "node %d, group %d restores a snapshot of entry %d, committed are %d",
			g.p.h.id, g.id, index, r.last())
	}
	want := newMachine(nil).hash() // of the imaginary snapshot that every group begins with
	if index >= firstIndex {
		want = r.states[index-firstIndex]
	}
	if got := g.machine.hash(); got != want {
		o.w.violated("snapshots", "node %d, group %d: the snapshot at %d has state %x, the replay %x",
			g.p.h.id, g.id, index, got, want)
	}
}
