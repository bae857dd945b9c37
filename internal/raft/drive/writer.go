package drive

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/wal"
)

// Ready is one element of the Ready channel: what one group wants persisted.
type Ready struct {
	Driver  *Driver
	Append  *replica.Append // nil = nothing
	OnFinal func()          // set in a group's last Ready, and called when its earlier ones are done
}

// A batch is closed when it reaches one of these limits. It has to fit the cache of the log, from which raft reads the
// entries once they are durable.
const (
	batchReadysMax = 512
	batchBytesMax  = 16 << 20
)

// bytes estimates how much the log writes for r.
func (r *Ready) bytes() (n int) {
	if r.Append == nil {
		return 0
	}
	for _, e := range r.Append.Entries {
		n += len(e.GetData())
	}
	return n
}

// Writer is the log writer without its goroutine. It combines all Readys that wait in the Ready channel into one write,
// and delivers their responses in order when that write is durable.
type Writer struct {
	node    *Node
	batch   []Ready
	updates []wal.Update
	states  []wal.State // of updates
	// Shared is set if the last batch began and ended with different groups.
	Shared bool
}

// NewWriter makes the log writer of a node.
func NewWriter(n *Node) *Writer { return &Writer{node: n} }

// Collect starts a batch with first, and adds Readys from next until there are no more or the batch is full.
func (w *Writer) Collect(first Ready, next func() (Ready, bool)) {
	w.batch = append(w.batch[:0], first)
	first.Driver.loop.readyDequeued()
	size := first.bytes()
	for len(w.batch) < batchReadysMax && size < batchBytesMax {
		r, ok := next()
		if !ok {
			return
		}
		r.Driver.loop.readyDequeued()
		w.batch = append(w.batch, r)
		size += r.bytes()
	}
}

// Updates returns what the log has to write for the batch, nil when that is nothing.
func (w *Writer) Updates() []wal.Update {
	clear(w.updates)
	w.updates = w.updates[:0]
	w.states = slices.Grow(w.states[:0], len(w.batch)) // updates point into it, so append must not reallocate
	for _, r := range w.batch {
		if r.Append == nil || !r.Append.Sync {
			continue
		}
		u := wal.Update{Group: r.Driver.ID, Mark: markOf(r.Append.Snapshot), Entries: r.Append.Entries}
		if s := r.Append.State; s != nil {
			w.states = append(w.states, wal.State{Term: s.GetTerm(), Vote: s.GetVote(), Commit: s.GetCommit()})
			u.State = &w.states[len(w.states)-1]
		}
		w.updates = append(w.updates, u)
	}
	if len(w.updates) == 0 {
		return nil
	}
	return w.updates
}

func markOf(s *pb.Snapshot) *wal.Mark {
	if s == nil {
		return nil
	}
	m := s.GetMetadata()
	return &wal.Mark{Index: m.GetIndex(), Term: m.GetTerm(), ConfState: m.GetConfState()}
}

// Deliver sends the responses of the batch, in order. Call it when the batch is durable.
func (w *Writer) Deliver() {
	w.node.Disk.received.Store(0)
	for _, r := range w.batch {
		if r.Append != nil {
			r.Driver.Group.deliver(r.Append)
		}
		if r.OnFinal != nil {
			r.OnFinal()
		}
	}
	w.Shared = w.batch[0].Driver != w.batch[len(w.batch)-1].Driver
	clear(w.batch)
}

// deliver sends the responses of a durable append: those for peers to the network, those for the core to the inbox.
func (g *Group) deliver(done *replica.Append) {
	if done.Snapshot != nil {
		// Count it before the leader gets the response: the leader may ask at once whether the snapshot is restored.
		g.Snapshots.restoring.Add(1)
	}
	own := g.sendResponses(done.Responses)
	appends := uint8(min(len(done.Entries), 1))
	if !g.Snapshots.Restoring() {
		if len(own) > 0 || appends > 0 {
			g.Events.Post(Event{Kind: EventAppended, Messages: own, Appends: appends})
		}
		return
	}
	// Peers were answered above. The response for this node's own core tells raft that the state machine has restored the snapshot. So
	// that response, and all later ones, go through the apply stage and reach the core after the restore.
	g.ApplyStage.Enqueue(Task{restore: done.Snapshot, acks: own, appends: appends})
}

// sendResponses sends the responses for peers and returns those for the core. Raft puts the latter next to each other,
// so the result is usually a subslice and needs no allocation.
func (g *Group) sendResponses(responses []*pb.Message) (own []*pb.Message) {
	for len(responses) > 0 {
		mine, n := responses[0].GetTo() == g.Node.ID(), 1
		for n < len(responses) && (responses[n].GetTo() == g.Node.ID()) == mine {
			n++
		}
		part := responses[:n:n]
		switch {
		case !mine:
			g.sendByPeer(part, nil) // no response is a snapshot
		case own == nil:
			own = part
		default:
			own = append(own, part...)
		}
		responses = responses[n:]
	}
	return own
}

// Drop discards the batch and more after the log has failed. It sends no responses, so no peer or client learns of
// anything that is not on the disk. It still calls Last, so that groups can finish leaving.
func (w *Writer) Drop(more ...Ready) {
	for _, r := range more {
		r.Driver.loop.readyDequeued()
	}
	for _, r := range append(w.batch, more...) {
		if r.OnFinal != nil {
			r.OnFinal()
		}
	}
	w.batch = nil
}

// Commits returns updates with the commit indexes that are not in the log yet. A closing node writes them last, so that
// its next start knows them.
func (n *Node) Commits() (updates []wal.Update) {
	n.Process.Each(func(g *Group) {
		state, commit := g.Wal().State(), g.Commit.Load()
		if g.Started.Load() && g.Failure() == nil && commit > state.Commit {
			state.Commit = commit
			updates = append(updates, wal.Update{Group: g.ID, State: &state})
		}
	})
	return updates
}
