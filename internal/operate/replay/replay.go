// Package replay applies the log of a node to a state machine, without the node.
package replay

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/clusterid"
	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/internal/vfs"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/wal"
)

// Options say what is replayed.
type Options struct {
	Dir     string // data directory of a node that does not run
	Group   uint64
	To      uint64               // the last index to apply, 0 = all that the log knows to be committed
	Machine statemachine.Machine // in its initial state
	// Scratch is an empty directory for a machine that keeps its state on disk. Afterwards it holds a copy of the
	// state, which the machine still has open.
	Scratch string
	// Versions holds the service versions that Machine supports. The default is version 1 only.
	Versions typed.Versions
}

// State describes the machine after a replay.
type State struct {
	Index, Term uint64
	Time        time.Time // replicated time
	Snapshot    uint64    // the index of the snapshot, or of the state on disk, that the replay began with, 0 = with the first entry
	Committed   uint64    // what the log knows to be committed; entries after it may yet be replaced
	Hash        [sha256.Size]byte
	Bytes       int64 // of the state, as the machine writes it
	Damage      error // of the log, which may have had more committed entries; nil = it is whole
}

// Run replays a log. It changes nothing in the directory.
func Run(o Options) (*State, error) {
	logDir := filepath.Join(o.Dir, "wal")
	if _, err := os.Stat(logDir); err != nil {
		return nil, fmt.Errorf("%s is not a data directory: no write-ahead log found: %w", o.Dir, err)
	}
	metadata, _, _ := wal.ReadMetadata(wal.InspectOptions{Dir: logDir}) // View reports an unreadable log
	if clusterid.HasTombstone(metadata, o.Group) {
		return nil, fmt.Errorf("group %d was evicted from %s; replay it on a node that stores this shard", o.Group, o.Dir)
	}
	var s *State
	err := wal.View(wal.InspectOptions{FS: vfs.OS{}, Dir: logDir}, o.Group, func(g *wal.Group) error {
		r := &replay{Options: o, log: g, stage: apply.NewForGroup(o.Machine, o.Group, cmp.Or(o.Versions, typed.VersionsOf(nil)))}
		err := r.run()
		s = &r.state
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("replay of group %d in %s: %w", o.Group, o.Dir, err)
	}
	return s, nil
}

type replay struct {
	Options
	log   *wal.Group
	stage *apply.State
	state State
	// unusable is why the state that the machine keeps on disk cannot be used; nil = it can, or there is none.
	unusable error
}

func (r *replay) run() error {
	state, last := r.log.State(), r.log.LastIndex()
	if state == (wal.State{}) && last == 0 {
		return errors.New("the log contains no data for this group")
	}
	if err := r.loadBase(); err != nil {
		return err
	}
	r.state.Committed = max(min(state.Commit, last), r.state.Snapshot)
	if d := r.log.Corruption(); d != nil {
		r.state.Damage = d
	}
	if r.To == 0 {
		r.To = r.state.Committed
	}
	if r.To > max(last, r.state.Snapshot) {
		return r.beyond(last)
	}
	for next := r.stage.Index() + 1; next <= r.To; next = r.stage.Index() + 1 {
		entries, err := r.log.Entries(next, r.To+1, entryBytes)
		if err != nil {
			return err
		}
		for _, e := range entries {
			if err := r.stage.ApplyEntry(e, nil, nil); err != nil {
				return err
			}
		}
	}
	at := r.stage.Position()
	r.state.Index, r.state.Term, r.state.Time = at.Index, at.Term, time.Unix(0, at.Clock).UTC()
	hash := sha256.New()
	count := &counter{Writer: hash}
	err := r.Machine.Snapshot(count)
	r.state.Bytes = count.bytes
	hash.Sum(r.state.Hash[:0])
	return err
}

const entryBytes = 4 << 20 // read at once

func (r *replay) beyond(last uint64) error {
	if d := r.log.Corruption(); d != nil {
		return fmt.Errorf("cannot replay to index %d: the log ends at %d: %w", r.To, last, d)
	}
	return fmt.Errorf("cannot replay to index %d: the log ends at %d", r.To, last)
}

// loadBase loads the state to replay from: the state on disk, else the newest snapshot at or before To, else the
// initial state.
func (r *replay) loadBase() error {
	if begun, err := r.loadStateOnDisk(); begun || err != nil {
		return err
	}
	mark := r.log.Mark()
	manifests, store, err := r.snapshots()
	if err != nil {
		return err
	}
	damage := []error{r.unusable}
	for _, m := range manifests {
		if m.Index < mark.Index || r.To != 0 && m.Index > r.To {
			continue
		}
		opened, err := store.Load(r.Group, m.Index)
		if err != nil {
			damage = append(damage, err)
			continue
		}
		r.state.Snapshot = m.Index
		return r.restore(opened)
	}
	if mark.Index > 1 {
		return fmt.Errorf("the log starts after index %d, and no usable snapshot covers that index: %w", mark.Index,
			cmp.Or(errors.Join(damage...), errors.New("no snapshot is old enough")))
	}
	r.stage.Init(apply.Position{Index: mark.Index, Term: mark.Term, Members: &pb.ConfState{}}, nil)
	return nil
}

// snapshots lists those of the group, the newest first.
func (r *replay) snapshots() ([]snap.Manifest, *snap.Store, error) {
	dir := filepath.Join(r.Dir, "snap")
	if _, err := os.Stat(dir); errors.Is(err, os.ErrNotExist) {
		return nil, nil, nil // Open would make it
	}
	store, err := snap.Open(dir, snap.Options{})
	if err != nil {
		return nil, nil, err
	}
	return store.List(r.Group), store, nil
}

func (r *replay) restore(s *snap.Reader) error {
	m := s.Meta()
	err := r.stage.Restore(apply.Position{Index: m.Index, Term: m.Term, Clock: m.Time, Members: m.ConfState}, s)
	if err == nil {
		_, err = io.Copy(io.Discard, s) // what the machine left unread must be whole too
	}
	return cmp.Or(err, s.Close())
}

type counter struct {
	io.Writer
	bytes int64
}

func (c *counter) Write(b []byte) (int, error) {
	n, err := c.Writer.Write(b)
	c.bytes += int64(n)
	return n, err
}
