// Package state implements the in-memory key-value map that all benchmarked Raft libraries replicate.
package state

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"

	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load"
)

// State is one replica of the map. It is safe for concurrent use.
type State struct {
	mu      sync.RWMutex
	values  map[uint32][]byte
	applied uint64
	order   uint64 // order-sensitive hash of the written keys
}

// Command encodes a write as a four-byte key followed by the value.
func Command(r load.Request) []byte {
	return AppendCommand(make([]byte, 0, CommandBytes(r)), r)
}

// CommandBytes returns the size of the command for a write.
func CommandBytes(r load.Request) int { return 4 + len(r.Value) }

// AppendCommand appends the command for a write.
func AppendCommand(b []byte, r load.Request) []byte {
	return append(binary.LittleEndian.AppendUint32(b, uint32(r.Key)), r.Value...)
}

// Apply executes commands. It copies their bytes, so the caller may reuse them.
func (s *State) Apply(commands ...[]byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.values == nil {
		s.values = make(map[uint32][]byte)
	}
	for _, command := range commands {
		key, value := binary.LittleEndian.Uint32(command), command[4:]
		s.values[key] = append(s.values[key][:0], value...)
		s.applied++
		s.order = s.order*0x9E3779B97F4A7C15 + uint64(key) + 1
	}
}

// Get returns a copy of the value of a key, because the next write overwrites the value in place.
func (s *State) Get(key int) []byte {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.Clone(s.values[uint32(key)])
}

// Applied returns the number of applied commands.
func (s *State) Applied() uint64 {
	applied, _ := s.progress()
	return applied
}

// Compare waits until the replicas have applied the same commands in the same order, including all acknowledged writes.
func Compare(ctx context.Context, written uint64, replicas ...*State) error {
	return trial.Await(ctx, "the replicas differ", func(context.Context) error {
		applied, order := replicas[0].progress()
		if applied < written {
			return fmt.Errorf("%d writes were acknowledged, and %d are applied", written, applied)
		}
		for i, replica := range replicas {
			if a, o := replica.progress(); a != applied || o != order {
				return fmt.Errorf("replica 0 has applied %d commands (%x), replica %d has applied %d (%x)", applied, order, i, a, o)
			}
		}
		return nil
	})
}

func (s *State) progress() (applied, order uint64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.applied, s.order
}

// Groups holds the three replicas of each Raft group.
type Groups [][3]State

// Compare waits until the replicas of each group agree, and checks that the groups together have applied all acknowledged writes.
func (g Groups) Compare(ctx context.Context, written uint64) error {
	var applied uint64
	for i := range g {
		states := &g[i]
		if err := Compare(ctx, 0, &states[0], &states[1], &states[2]); err != nil {
			return fmt.Errorf("group %d: %w", i+1, err)
		}
		applied += states[0].Applied()
	}
	if applied < written {
		return fmt.Errorf("%d writes were acknowledged, and %d are applied", written, applied)
	}
	return nil
}
