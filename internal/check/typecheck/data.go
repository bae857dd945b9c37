package typecheck

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/engine/identity/clusterid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/operate/offline"
	"github.com/connectraft/connect/internal/state/diskstate"
	"github.com/connectraft/connect/internal/state/txn"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/wal"
)

// Data is the storage of a node.
type Data struct {
	// OldestVersion is that of the starting binary, and is set only for Admit.
	OldestVersion int
	// Override is that of the starting binary, and is set only for Admit.
	Override  Override
	Log       *wal.Log
	Snapshots *snap.Store
	// ActiveVersions holds the service version of each running group. Only CheckUpgrade uses it.
	ActiveVersions map[uint64]int
	// ReadCommit calls read with a group's on-disk state, if it has one. It is nil unless the node keeps its Maps on disk.
	ReadCommit func(group uint64, read func(*diskstate.Commit) error) error
}

// Override is the setting with which an operator accepts one binary.
type Override struct {
	// Setting has the form NAME=VALUE.
	Setting string
	IsSet   bool
}

// groups returns the groups with data. It omits evicted shards, whose remaining entries are never applied.
func (d Data) groups() []uint64 {
	ids := slices.Concat(d.Log.Groups(), d.Snapshots.Groups())
	slices.Sort(ids)
	metadata, _ := d.Log.Metadata()
	return slices.DeleteFunc(slices.Compact(ids), func(id uint64) bool { return clusterid.HasTombstone(metadata, id) })
}

func (d Data) lastIndexes() map[uint64]uint64 {
	last := map[uint64]uint64{}
	for _, group := range d.groups() {
		last[group] = slices.Max(append(d.snapshots(group), d.Log.Group(group).LastIndex()))
	}
	return last
}

// snapshots returns the indexes of the two newest snapshots that are contiguous with the log, newest first.
func (d Data) snapshots(group uint64) (indexes []uint64) {
	usable := offline.Snapshots{Store: d.Snapshots}.Since(group, d.Log.Group(group).Mark().Index)
	for _, m := range usable[:min(2, len(usable))] {
		indexes = append(indexes, m.Index)
	}
	return indexes
}

// readState calls read with the encoded state in a snapshot. For a custom state format, the reader may be empty.
func (d Data) readState(ctx context.Context, group, index uint64, read func(io.Reader)) error {
	if ctx.Err() != nil {
		return nil // the caller checks ctx
	}
	return d.restore(apply.New(stateReader{read: read}), group, index)
}

func (d Data) restore(state *apply.State, group, index uint64) error {
	r, err := d.Snapshots.Load(group, index) // verifies the entire file
	if err == nil {
		defer func() { _ = r.Close() }() // read-only
		err = state.Restore(apply.Position{Index: index, Members: r.Meta().ConfState}, r)
	}
	if err != nil {
		return fmt.Errorf("snapshot %d of group %d: %w", index, group, err)
	}
	return nil
}

// stateReader is a stub state machine whose Restore passes the snapshot data to read.
type stateReader struct {
	contract.Machine
	read func(io.Reader)
}

func (s stateReader) Restore(r io.Reader) error {
	if _, err := typed.ReadStateHeader(r); err != nil {
		r = strings.NewReader("")
	}
	s.read(r)
	return nil
}

// readCommands calls read for each typed write in the log after an index.
func (d Data) readCommands(ctx context.Context, group, after uint64, read func(index uint64, name, args []byte)) error {
	return d.readLog(ctx, group, after, func(index uint64, c replica.Command) {
		for _, write := range writesOf(c) {
			if name, args, err := typed.Split(write); err == nil {
				read(index, name, args)
			}
		}
	})
}

// readLog calls read for each command in the log after an index, including system commands.
func (d Data) readLog(ctx context.Context, group, after uint64, read func(index uint64, c replica.Command)) error {
	log := d.Log.Group(group)
	for next, last := max(after+1, log.FirstIndex()), log.LastIndex(); next <= last && ctx.Err() == nil; {
		err := offline.EachEntry(log, next, last, func(e *pb.Entry) error {
			for _, command := range commandsOf(e) {
				read(e.GetIndex(), command)
			}
			next++
			return ctx.Err()
		})
		if err != nil && ctx.Err() == nil && log.FirstIndex() <= next {
			return fmt.Errorf("read the log of group %d from index %d: %w", group, next, err)
		}
		next = max(next, log.FirstIndex()) // a running node may have truncated its log meanwhile
	}
	return nil
}

// commandsOf returns the commands in an entry, up to the first malformed one.
func commandsOf(e *pb.Entry) (commands []replica.Command) {
	if e.GetType() != pb.EntryNormal || len(e.GetData()) == 0 {
		return nil
	}
	entry, err := replica.Unpack(e.GetData())
	if err != nil {
		return nil
	}
	for range entry.Commands {
		c, err := entry.Next()
		if err != nil {
			break
		}
		commands = append(commands, c)
	}
	return commands
}

// writesOf returns the writes of the service in a command, which may be a transaction.
func writesOf(c replica.Command) (commands [][]byte) {
	if c.System {
		return nil
	}
	if !txn.Is(c.Data) {
		return [][]byte{c.Data}
	}
	b, err := txn.Parse(c.Data)
	if err != nil {
		return commands
	}
	for _, part := range b.Parts {
		if !part.IsRead {
			commands = append(commands, part.Command)
		}
	}
	return commands
}
