package settings

import (
	"context"
	"errors"

	"github.com/connectraft/connect/statemachine"
)

const (
	// Kept is how many changes the state keeps.
	Kept = 1000
	// pageSize is how many changes an answer has at most.
	pageSize = 100
)

// Change says that a key was set or deleted.
type Change struct {
	Version    uint64
	Key, Value string
	IsDeleted  bool
}

// record gives a change the next version, which it returns, and forgets the oldest change.
func (s *State) record(change Change) uint64 {
	change.Version = s.Counters.At("version") + 1
	s.Counters.Set("version", change.Version)
	s.History.Set(change.Version, change)
	if change.Version > Kept {
		s.History.Delete(change.Version - Kept)
	}
	return change.Version
}

// latest returns the version of the last change.
func (s *State) latest(struct{}) (uint64, error) { return s.Counters.At("version"), nil }

// ChangesArgs have the version of the last change that the client knows, or 0.
type ChangesArgs struct{ After uint64 }

// changes returns the next changes, oldest first. A version beyond the latest one is from before a restore, and is refused too.
func (s *State) changes(a ChangesArgs) ([]Change, error) {
	if latest := s.Counters.At("version"); a.After > latest || latest-a.After > Kept {
		return nil, ErrMissed
	}
	page := []Change{}
	for _, change := range s.History.From(a.After + 1) {
		if page = append(page, change); len(page) == pageSize {
			break
		}
	}
	return page, nil
}

// EachChange calls handle once for each change after a version, in order, until ctx ends.
//
// It returns [ErrMissed] if it falls more than [Kept] changes behind, and statemachine.ErrHistoryReset if the cluster is restored while
// it waits. It may miss a restore while handle runs. To start over, call [Latest], then [List], and go on after that version.
func EachChange(ctx context.Context, c statemachine.Streamer, after uint64, handle func(Change)) error {
	for {
		for page, err := range Changes.Watch(ctx, c, ChangesArgs{After: after}) {
			if err != nil && !errors.Is(err, statemachine.ErrUnconfirmed) {
				return err
			}
			for _, change := range page {
				handle(change)
				after = change.Version
			}
			if len(page) > 0 {
				break // to follow the changes after these
			}
		}
	}
}
