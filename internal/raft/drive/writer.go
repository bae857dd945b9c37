package drive

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/wal"
)

// Ready is one element of the Ready channel: what one group wants persisted.
type Ready struct {
	Driver *Driver
	Append *replica.Append // nil = nothing
	Last   func()          // not nil for the last one of a group: called when all are done
}

// One write of the log takes at most so much, but for one entry that is larger. It has to fit the cache of the log,
// from which raft hands out what is durable.
const (
	readysAtOnce = 512
	bytesAtOnce  = 16 << 20
)

// bytes is about what the log writes for r.
func (r *Ready) bytes() (n int) {
	if r.Append == nil {
		return 0
	}
	for _, e := range r.Append.Entries {
		n += len(e.GetData())
	}
	return n
}

// Writer is the log writer without its goroutine: it makes one write of everything that waits in the Ready channel, and
// delivers the responses in order when that is durable.
type Writer struct {
	node    *Node
	batch   []Ready
	updates []wal.Update
	states  []wal.State // of updates
	// Shared says that the last batch was of several groups.
	Shared bool
}

// NewWriter makes the log writer of a node.
func NewWriter(n *Node) *Writer { return &Writer{node: n} }

// Collect takes the first Ready of a batch, and those that next returns until it says that there is none.
func (w *Writer) Collect(first Ready, next func() (Ready, bool)) {
	w.batch = append(w.batch[:0], first)
	first.Driver.loop.taken()
	size := first.bytes()
	for len(w.batch) < readysAtOnce && size < bytesAtOnce {
		r, ok := next()
		if !ok {
			return
		}
		r.Driver.loop.taken()
		w.batch = append(w.batch, r)
		size += r.bytes()
	}
}

// Updates returns what the log has to write for the batch, nil when that is nothing.
func (w *Writer) Updates() []wal.Update {
	clear(w.updates)
	w.updates = w.updates[:0]
	w.states = slices.Grow(w.states[:0], len(w.batch)) // updates point into it: it may not move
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

// Deliver hands out what waited for the batch to be durable, in order.
func (w *Writer) Deliver() {
	for _, r := range w.batch {
		if r.Append != nil {
			r.Driver.Group.deliver(r.Append)
		}
		if r.Last != nil {
			r.Last()
		}
	}
	w.Shared = w.batch[0].Driver != w.batch[len(w.batch)-1].Driver
	clear(w.batch)
}

// deliver hands out the responses of an append that is durable: those to peers to the network, those to the core into
// the inbox.
func (g *Group) deliver(done *replica.Append) {
	if done.Snapshot != nil {
		// Before the leader gets the response: it may ask at once whether the state machine has the snapshot too.
		g.Snapshots.restoring.Add(1)
	}
	own := g.sendResponses(done.Responses)
	appends := uint8(min(len(done.Entries), 1))
	if !g.Snapshots.Restoring() {
		if len(own) > 0 || appends > 0 {
			g.Env.Post(Mail{Kind: MailAppended, Messages: own, Appends: appends})
		}
		return
	}
	// The response to a snapshot tells raft that the state machine holds it, so it follows the restore, and what comes
	// later follows it.
	g.Env.Apply(Task{restore: done.Snapshot, acks: own, appends: appends})
}

// sendResponses sends responses to peers and returns those to the core. Raft puts these one after the other, so that they are
// a part of the slice.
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

// Drop gives up the batch, and one more Ready, after the log has failed: nothing is answered, so no peer and no client
// learns of anything that is not on the disk. Groups that are removed end all the same.
func (w *Writer) Drop(more ...Ready) {
	for _, r := range more {
		r.Driver.loop.taken()
	}
	for _, r := range append(w.batch, more...) {
		if r.Last != nil {
			r.Last()
		}
	}
	w.batch = nil
}

// Commits returns the commit indexes that were not worth a write, for the last write of a node that closes: a clean
// start knows them then.
func (n *Node) Commits() (updates []wal.Update) {
	n.Process.Each(func(g *Group) {
		state, commit := g.Wal().State(), g.Commit.Load()
		if g.Begun.Load() && g.Failure() == nil && commit > state.Commit {
			state.Commit = commit
			updates = append(updates, wal.Update{Group: g.ID, State: &state})
		}
	})
	return updates
}
