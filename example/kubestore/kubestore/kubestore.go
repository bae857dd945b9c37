// Package kubestore is a key-value store with the features of etcd that Kubernetes needs: revisions, reads at past revisions,
// compare-and-swap, expiry, compaction and a history of changes.
//
// An empty store has revision 1, as in etcd, and each change increments it. The change with feed offset N has revision N+1.
package kubestore

import (
	"fmt"
	"time"

	"github.com/connectraft/connect/statemachine"
)

// The commands of the service.
var (
	Put     = statemachine.Write("put", (*State).put)
	Delete  = statemachine.Write("delete", (*State).delete).Frees()
	Compact = statemachine.Write("compact", (*State).compact).Frees()
	List    = statemachine.Read("list", (*State).list)
	Status  = statemachine.Read("status", (*State).status)
	Changes = statemachine.ReadFeed("changes", func(s *State) *statemachine.Feed[Change] { return &s.Changes })
	Expire  = statemachine.Timer("expire", func(s *State) *statemachine.Timers[string] { return &s.Expiry }, (*State).expire)
)

// Declarations lists the commands for server.Typed.
var Declarations = []statemachine.On[*State]{Put, Delete, Compact, List, Status, Changes, Expire}

const (
	// topic is the feed's only topic, because revisions order the changes of all keys.
	topic       = ""
	maxKeyBytes = 4096
	maxTTL      = 100 * 365 * 24 * 60 * 60
)

// State is the replicated state.
type State struct {
	// Keys holds the latest record of each key. A tombstone stays until its revision is compacted.
	Keys    statemachine.Map[string, Record]
	Changes statemachine.Feed[Change]
	// Replaced indexes the updates and deletions after Compacted by key and revision. The element is that revision.
	Replaced statemachine.Map[statemachine.Key, int64]
	Expiry   statemachine.Timers[string]
	// Compacted is the oldest revision that can be read.
	Compacted int64
	// Bytes is the total size of the current values.
	Bytes int64
}

// New returns an empty store.
func New() *State { return &State{Compacted: 1} }

// Record is one version of a key. A tombstone has only Modified.
type Record struct {
	// Value holds arbitrary bytes. Strings are immutable, so Keys and Changes can share them.
	Value string
	// Created and Modified are revisions. Version counts the puts since the key was created.
	Created, Modified, Version int64
	// TTL is the record's lifetime in seconds, or 0 if it does not expire.
	TTL int64
}

// Exists reports whether r is neither a tombstone nor the zero Record.
func (r Record) Exists() bool { return r.Version > 0 }

// Change is an event of the feed. Its revision is New.Modified.
type Change struct {
	Key      string
	Old, New Record
}

// After returns the arguments for reading the changes after a revision.
func After(revision int64) statemachine.FeedArgs {
	return statemachine.FeedArgs{Topic: topic, After: statemachine.AfterOffset(offsetOf(revision))}
}

func offsetOf(revision int64) uint64 { return uint64(revision - 1) }

func (s *State) revision() int64 {
	_, last := s.Changes.Bounds(topic)
	return int64(last) + 1
}

// Result reports whether a write's condition held, and the store's revision afterwards.
type Result struct {
	OK       bool
	Revision int64
}

// PutArgs sets a key if it was last modified at IfRevision. If that is 0, the key must not exist.
type PutArgs struct {
	Key, Value      string
	IfRevision, TTL int64
}

// Validate checks the key and the TTL.
func (a PutArgs) Validate() error {
	if a.Key == "" || len(a.Key) > maxKeyBytes {
		return fmt.Errorf("the key has %d bytes: want 1 to %d", len(a.Key), maxKeyBytes)
	}
	if a.TTL < 0 || a.TTL > maxTTL {
		return fmt.Errorf("invalid TTL %d: want 0 to %d seconds", a.TTL, int64(maxTTL))
	}
	return nil
}

func (s *State) put(m statemachine.Meta, a PutArgs) (Result, error) {
	old, revision := s.Keys.At(a.Key), s.revision()
	record := Record{Value: a.Value, Created: old.Created, Modified: revision + 1, Version: old.Version + 1, TTL: a.TTL}
	if !old.Exists() {
		old, record.Created = Record{}, record.Modified
	}
	if old.Modified != a.IfRevision {
		return Result{Revision: revision}, nil
	}
	return s.apply(m, Change{a.Key, old, record}), nil
}

// DeleteArgs deletes a key if it was last modified at IfRevision. If that is 0, any revision matches.
type DeleteArgs struct {
	Key        string
	IfRevision int64
}

func (s *State) delete(m statemachine.Meta, a DeleteArgs) (Result, error) {
	old := s.Keys.At(a.Key)
	matches := a.IfRevision == 0 || a.IfRevision == old.Modified
	if !old.Exists() || !matches {
		return Result{Revision: s.revision()}, nil
	}
	return s.apply(m, Change{a.Key, old, Record{Modified: s.revision() + 1}}), nil
}

func (s *State) expire(m statemachine.Meta, key string) {
	s.apply(m, Change{key, s.Keys.At(key), Record{Modified: s.revision() + 1}})
}

func (s *State) apply(m statemachine.Meta, c Change) Result {
	s.Keys.Set(c.Key, c.New)
	s.Changes.Append(m, topic, c, statemachine.Retention{})
	if c.Old.Exists() {
		s.Replaced.Set(statemachine.NewKey(c.Key, c.New.Modified), c.New.Modified)
	}
	if c.New.TTL > 0 {
		s.Expiry.Set(c.Key, m.Time.Add(time.Duration(c.New.TTL)*time.Second))
	} else if c.Old.TTL > 0 {
		s.Expiry.Delete(c.Key)
	}
	s.Bytes += int64(len(c.New.Value) - len(c.Old.Value))
	return Result{OK: true, Revision: c.New.Modified}
}

// Summary holds the current revision, and the fields of State with the same names.
type Summary struct{ Revision, Compacted, Bytes int64 }

func (s *State) status(struct{}) (Summary, error) {
	return Summary{s.revision(), s.Compacted, s.Bytes}, nil
}
