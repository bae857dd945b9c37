package settings

import (
	"context"
	"errors"

	"github.com/connectraft/connect/statemachine"
)

const (
	// Kept is the number of changes retained in the history.
	Kept = 1000
	// pageSize is the maximum number of changes per response.
	pageSize = 100
)

// Change records that a key was set or deleted.
type Change struct {
	Version    uint64
	Key, Value string
	IsDeleted  bool
}

// record appends a change to the history, evicts the oldest if the history is full, and returns the new version.
func (s *State) record(change Change) uint64 {
	change.Version = s.Counters.At("version") + 1
	s.Counters.Set("version", change.Version)
	s.History.Set(change.Version, change)
	if change.Version > Kept {
		s.History.Delete(change.Version - Kept)
	}
	return change.Version
}

func (s *State) latest(struct{}) (uint64, error) { return s.Counters.At("version"), nil }

// ChangesArgs holds the last version that the client has seen, or 0.
type ChangesArgs struct{ After uint64 }

// changes returns the next page of changes, oldest first. A version above the latest predates a restore, so it also gets ErrMissed.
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

// EachChange calls handle once for each change after the given version, in order, until ctx is done.
//
// It returns [ErrMissed] if it falls more than [Kept] changes behind, and statemachine.ErrHistoryReset if the cluster is restored
// while it waits. It may miss a restore while handle runs. To resynchronize, call [Latest], then [List], and resume from that
// version.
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
				break // restart the watch from the new version
			}
		}
	}
}
