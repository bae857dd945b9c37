package drive

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/wal"
)

// AppendRequest is an element of the log writer's queue, which connects the event loops to the log writer. It holds the part of a raft
// Ready that must be persisted.
type AppendRequest struct {
	Driver *Driver
	// Append is nil if there is nothing to persist.
	Append *replica.Append
	// OnFinal is set in a group's last request. It is called after all earlier requests of the group have been processed.
	OnFinal func()
}

// These constants limit the size of a batch. A batch must fit in the WAL's entry cache, from which raft reads the entries
// once they are durable.
const (
	batchRequestsMax = 512
	batchBytesMax    = 16 << 20
)

// bytes estimates how much the log writes for r.
func (r *AppendRequest) bytes() (n int) {
	if r.Append == nil {
		return 0
	}
	for _, e := range r.Append.Entries {
		n += len(e.GetData())
	}
	return n
}

// Writer implements group commit: it combines the queued requests of all groups into one WAL write and one fsync. For each
// batch, the log writer goroutine (node/logwriter.go) calls Collect, passes Updates to wal.Log.Append, and then calls Deliver.
//
// Invariant: the responses of a request are delivered only after its append is durable, and in the order of the requests.
type Writer struct {
	node    *Node
	batch   []AppendRequest
	updates []wal.Update
	states  []wal.State // backing array for wal.Update.State
	// HadSeveralGroups is true if the first and last request of the previous batch came from different groups. The log writer uses it as a
	// hint that several groups are writing.
	HadSeveralGroups bool
}

// NewWriter returns the Writer for a node.
func NewWriter(n *Node) *Writer { return &Writer{node: n} }

// Collect starts a batch with first, and adds requests from next until there are no more or the batch is full.
func (w *Writer) Collect(first AppendRequest, next func() (AppendRequest, bool)) {
	w.batch = append(w.batch[:0], first)
	first.Driver.loop.requestDequeued()
	size := first.bytes()
	for len(w.batch) < batchRequestsMax && size < batchBytesMax {
		r, ok := next()
		if !ok {
			return
		}
		r.Driver.loop.requestDequeued()
		w.batch = append(w.batch, r)
		size += r.bytes()
	}
}

// Updates returns the WAL updates for the batch, or nil if nothing needs to be written.
func (w *Writer) Updates() []wal.Update {
	clear(w.updates)
	w.updates = w.updates[:0]
	w.states = slices.Grow(w.states[:0], len(w.batch)) // updates point into it, so append must not reallocate
	for _, r := range w.batch {
		if r.Append == nil || !r.Append.Sync {
			continue // nothing to write; a new commit index alone waits for the next fsync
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

// markOf returns the WAL's snapshot marker for a snapshot that raft has accepted from the leader, or nil if s is nil.
func markOf(s *pb.Snapshot) *wal.Mark {
	if s == nil {
		return nil
	}
	m := s.GetMetadata()
	return &wal.Mark{Index: m.GetIndex(), Term: m.GetTerm(), ConfState: m.GetConfState()}
}

// Deliver sends the responses of the batch, in order. Call it when the batch is durable.
func (w *Writer) Deliver() {
	w.node.Disk.bytesReceivedSinceWrite.Store(0)
	for _, r := range w.batch {
		if r.Append != nil {
			r.Driver.Group.deliver(r.Append)
		}
		if r.OnFinal != nil {
			r.OnFinal()
		}
	}
	w.HadSeveralGroups = w.batch[0].Driver != w.batch[len(w.batch)-1].Driver
	clear(w.batch)
}

// deliver sends the responses of a durable append. Responses for peers go to the network. Responses for the local core go
// to the event loop, which continues in Driver.handleAcks.
func (g *Group) deliver(done *replica.Append) {
	if done.Snapshot != nil {
		// Increment before responding, because the leader may immediately query whether the restore has finished.
		g.Snapshots.restoring.Add(1)
	}
	own := g.sendResponses(done.Responses)
	var appends uint8 // 1 if the append had entries, which frees one slot of replica.Config.AppendsAhead
	if len(done.Entries) > 0 {
		appends = 1
	}
	if !g.Snapshots.Restoring() {
		if len(own) > 0 || appends > 0 {
			g.Events.Post(Event{Kind: EventAppended, Messages: own, Appends: appends})
		}
		return
	}
	// Raft treats the local response to a snapshot as proof that the state machine has been restored. So that response and all
	// later ones are routed through the apply stage, which posts them after Applier.installSnapshot.
	g.ApplyStage.Enqueue(Task{restore: done.Snapshot, acks: own, appends: appends})
}

// sendResponses sends the responses for peers and returns the responses for the local core. Raft emits the local responses
// consecutively, so the result is usually a subslice and needs no allocation.
func (g *Group) sendResponses(responses []*pb.Message) (own []*pb.Message) {
	for len(responses) > 0 {
		isLocal, n := responses[0].GetTo() == g.Node.ID(), 1
		for n < len(responses) && (responses[n].GetTo() == g.Node.ID()) == isLocal {
			n++
		}
		part := responses[:n:n]
		switch {
		case !isLocal:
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

// Drop discards the current batch and the given requests after a WAL failure. It sends no responses, because nothing was
// persisted. It still calls OnFinal, so that the removal of a group can complete.
func (w *Writer) Drop(more ...AppendRequest) {
	for _, r := range more {
		r.Driver.loop.requestDequeued()
	}
	for _, r := range append(w.batch, more...) {
		if r.OnFinal != nil {
			r.OnFinal()
		}
	}
	w.batch = nil
}

// CommitIndexUpdates returns WAL updates for the commit indexes that have not been persisted yet. The node writes them during
// shutdown.
func (n *Node) CommitIndexUpdates() (updates []wal.Update) {
	if n.Failed.Load() {
		return nil // appends were dropped, so the log may not contain the committed entries
	}
	n.Process.Each(func(g *Group) {
		state, commit := g.RaftLog().State(), g.Commit.Load()
		if g.Started.Load() && g.Failure() == nil && commit > state.Commit {
			state.Commit = commit
			updates = append(updates, wal.Update{Group: g.ID, State: &state})
		}
	})
	return updates
}
