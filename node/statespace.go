package node

import (
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/raft/diskspace"
	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/rollout"
	"github.com/connectraft/connect/internal/storage/datadir"
	"github.com/connectraft/connect/internal/storage/diskstate"
)

// mapsState is a diskState whose machine keeps its Maps on disk. Unlike other machines, it survives a commit that finds no space.
type mapsState struct {
	*diskState
	node       *Node
	maps       *diskstate.Machine
	compaction compactionSchedule
	// warnedAt is when AwaitSpace last logged.
	warnedAt time.Time
	// commitScale is set by StartCommit.
	commitScale int
	// scrubbedAt is when the last pass of the scrub ended.
	scrubbedAt time.Time
	// receiving is locked while a state file is being received.
	receiving sync.Mutex
}

var (
	_ drive.RetryingStore = (*mapsState)(nil)
	_ diskspace.MapsState = (*mapsState)(nil)
)

func (s *mapsState) Commit() error {
	err := s.diskState.Commit()
	if !errors.Is(err, diskstate.ErrNoSpace) {
		return err
	}
	if !s.MayJournal() {
		err = fmt.Errorf("%w; committing in smaller steps needs the data format of release %v, but %v", err, rollout.Format06,
			s.group.Node.Formats.Check(rollout.Format06))
	}
	return fmt.Errorf("%w: %w", drive.ErrCommitPostponed, err)
}

func (s *mapsState) LacksSpace() bool { return s.maps.LacksSpace() }

func (s *mapsState) ReusableBytes() int64 { return s.maps.ReusableBytes() }

func (s *mapsState) GrowthBytes() int64 { return s.maps.GrowthBytes() }

// RecordGrowth implements diskstate.Host.
func (s *mapsState) RecordGrowth(bytes int) { s.node.space.RecordWrite(bytes) }

// FreeBytes implements diskstate.Host.
func (s *mapsState) FreeBytes() int64 {
	if disk, ok := s.node.options.spaceOf(s.node.directory.path(datadir.State)); ok {
		return disk.Free
	}
	return math.MaxInt64
}

// MayJournal implements diskstate.Host. The format level is not recorded, because a journal is local and temporary.
func (s *mapsState) MayJournal() bool { return s.group.MayStore(rollout.Format06) }

// MayDigest implements diskstate.Host.
func (s *mapsState) MayDigest() bool { return s.group.MayStore(rollout.Format06) }

// RecordDigests implements diskstate.Host.
func (s *mapsState) RecordDigests() { s.group.Node.Formats.Used.Record(rollout.Format06) }

// AwaitSpace implements diskstate.Host.
func (s *mapsState) AwaitSpace(cause error) error {
	if time.Since(s.warnedAt) > time.Minute {
		s.warnedAt = time.Now()
		if errors.Is(cause, diskstate.ErrNoSpace) {
			s.group.Logger.Error("disk full: waiting for space to create the on-disk state", "error", cause)
		} else {
			s.group.Logger.Error("cannot open the on-disk state, retrying", "error", cause)
		}
	}
	select {
	case <-time.After(time.Second):
		if s.group.Failure() == nil {
			return nil
		}
	case <-s.node.stopping:
	}
	return ErrClosed
}
