package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/snap"
)

// SnapshotReader reads the state of a group, as the apply stage writes it into snapshots. Read returns io.EOF only at
// the end of a whole state.
type SnapshotReader = snap.Reader

// OpenSnapshot has this node write a snapshot with everything that was acknowledged anywhere before the call, checks
// the file and opens it. It stays on the disk until it is closed, whatever is written meanwhile.
func (g *Group) OpenSnapshot(ctx context.Context) (*SnapshotReader, error) {
	if err := g.catchUpSoon(ctx); err != nil {
		return nil, err
	}
	r, err := g.openNewest(ctx)
	if _, damaged := errors.AsType[*snap.DamageError](err); damaged {
		return g.openNewest(ctx) // another one is written then
	}
	return r, err
}

// openNewest takes a snapshot of the applied state and opens it. A snapshot that turns out to be damaged is not opened again.
func (g *Group) openNewest(ctx context.Context) (*SnapshotReader, error) {
	index, err := g.Snapshot(ctx)
	if err == nil && g.state != nil { // the state is on disk as of index, and there may be no snapshot of it
		err = g.snapshotCommitted(ctx, index)
	}
	if err != nil {
		return nil, err
	}
	for _, m := range g.snapshots.List() {
		if m.Index < index {
			break
		}
		r, err := g.node.snaps.Load(g.id, m.Index)
		g.snapshots.distrust(m.Index, err)
		if !errors.Is(err, snap.ErrNotFound) {
			g.drive.KeepLog(m.Index) // the caller may ask for the log after the snapshot next
			return r, err
		}
	}
	return nil, fmt.Errorf("node: snapshot %d of group %d is gone", index, g.id)
}

// backupPatience bounds how long a backup waits for the leader: another member may reach it.
const backupPatience = 30 * time.Second

func (g *Group) catchUpSoon(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, backupPatience)
	defer cancel()
	return g.CatchUp(ctx)
}

// snapshotCommitted has a snapshot cut from the state on disk that reaches index, as for a member that needs one.
func (g *Group) snapshotCommitted(ctx context.Context, index uint64) error {
	events := g.node.Subscribe(1 << 10)
	defer events.Close()
	again := time.NewTicker(g.node.options.Tick)
	defer again.Stop()
	for {
		if g.drive.Failure() != nil {
			return g.drive.StopError() // nothing is cut any more
		}
		if _, err := g.drive.SnapshotForPeers(); err == nil {
			newest := g.drive.Snapshots.Newest()
			if newest != nil && newest.Index >= index {
				return nil
			}
			if newest != nil {
				g.drive.Distrust(newest.Index) // it is whole, and too old
			}
		}
		select {
		case e, more := <-events.C:
			if !more && g.node.drive.Closing.Load() {
				return ErrClosed
			}
			if !more {
				return fmt.Errorf("%w: the node has %d subscriptions to its events, and a snapshot of group %d needs one",
					ErrOverloaded, subscriptionsMax, g.id)
			}
			if e.Group == g.id && e.Kind == SnapshotFailed && e.Peer == 0 {
				return fmt.Errorf("node: group %d: snapshot %s", g.id, e.Detail)
			}
		case <-again.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// ErrTruncated is returned by [Group.OpenLog] and by the reader when the log does not go on after an entry: it begins
// later, or has another entry there. A snapshot has what was in it.
var ErrTruncated error = truncatedError{}

type truncatedError struct{}

func (truncatedError) Error() string { return "node: the log does not go on after this entry" }

// Advice says that the same question has the same answer.
func (truncatedError) Advice() Advice { return Advice{Outcome: NotApplied, RetrySafe: true} }

// LogReader reads the part of a group's log between an entry and the last one that was applied here when it was opened.
type LogReader struct {
	group            *Group
	next, last, term uint64
}

// LogEntry is an entry of the log. One that has changed the members has no Data.
type LogEntry struct {
	Index, Term uint64
	Data        []byte // not to be changed
}

// OpenLog returns a reader of the entries after one that the caller knows to be committed. The log keeps these and later
// entries for a while, so that the caller can ask again.
func (g *Group) OpenLog(index, term uint64) (*LogReader, error) {
	last, log := g.drive.Applier.Applied(), g.drive.Wal()
	// KeepLog comes before any read, because the log may be truncated at any moment.
	g.drive.KeepLog(index)
	if last <= index { // this node may be behind the one that the caller has asked before
		return &LogReader{group: g, next: index + 1, last: index, term: term}, nil
	}
	if found, err := log.Term(index); err != nil || found != term {
		return nil, fmt.Errorf("%w: group %d, index %d, term %d", ErrTruncated, g.id, index, term)
	}
	lastTerm, err := log.Term(last)
	if err != nil {
		return nil, fmt.Errorf("%w: group %d, index %d: %w", ErrTruncated, g.id, last, err)
	}
	return &LogReader{group: g, next: index + 1, last: last, term: lastTerm}, nil
}

// Last returns the index and the term of the last entry.
func (r *LogReader) Last() (index, term uint64) { return r.last, r.term }

// Read returns the next entries, at least one and else up to about so many bytes, and io.EOF after the last one.
func (r *LogReader) Read(bytes int) ([]LogEntry, error) {
	if r.next > r.last {
		return nil, io.EOF
	}
	entries, err := r.group.drive.Wal().Entries(r.next, r.last+1, uint64(bytes))
	if err != nil {
		return nil, fmt.Errorf("%w: group %d, index %d: %w", ErrTruncated, r.group.id, r.next-1, err)
	}
	read := make([]LogEntry, len(entries))
	for i, e := range entries {
		read[i] = LogEntry{Index: e.GetIndex(), Term: e.GetTerm()}
		if e.GetType() == pb.EntryNormal {
			read[i].Data = e.GetData()
		}
	}
	r.next += uint64(len(entries))
	return read, nil
}
