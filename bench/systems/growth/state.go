package main

import (
	"hash/fnv"
	"iter"
	"os"
	"strconv"
	"sync/atomic"
	"time"
)

// nameOf returns the name of a key. Names have 16 bytes, and are in the order of their keys.
func nameOf(key int) string {
	var buffer [16]byte
	return string(strconv.AppendInt(append(buffer[:0], "name-"...), 1e10+int64(key), 10))
}

// keyRange is the argument of the command that fills the state. With it, a short log creates a large state.
type keyRange struct{ First, End int }

func (r keyRange) names() iter.Seq[string] {
	return func(yield func(string) bool) {
		for key := r.First; key < r.End; key++ {
			if !yield(nameOf(key)) {
				return
			}
		}
	}
}

// summary identifies the content of a state, whatever its order.
type summary struct {
	Keys int
	// Checksum is the sum of the weights of all votes.
	Checksum uint64
}

// weight returns what a vote for name adds to the checksum.
func weight(name string) uint64 {
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(name)) // It never fails.
	return hash.Sum64()
}

type inspectArgs struct {
	Name        string
	Summarize   bool // scan the whole state
	ResetsPause bool // forget the pauses so far
}

// inspection describes one member.
type inspection struct {
	Process      int
	LongestPause time.Duration
	Votes        int     // for inspectArgs.Name
	Summary      summary // zero without inspectArgs.Summarize
}

// inspectState describes this process, whose state has the given entries, and the given votes for query.Name.
func inspectState(query inspectArgs, votes int, entries iter.Seq2[string, int]) inspection {
	result := inspection{Process: os.Getpid(), LongestPause: time.Duration(pauses.longest.Load()), Votes: votes}
	if query.ResetsPause {
		pauses.longest.Store(0)
	}
	if query.Summarize {
		for name, count := range entries {
			result.Summary.Keys++
			result.Summary.Checksum += uint64(count) * weight(name)
		}
	}
	return result
}

// pauses observes the votes that this process applies, in the same way for all systems. It is not part of the replicated state.
var pauses pauseMeter

// pauseMeter measures the longest time between two calls of observe, which must not be concurrent.
type pauseMeter struct {
	last    time.Time
	longest atomic.Int64 // in nanoseconds
}

func (m *pauseMeter) observe() {
	now := time.Now()
	if !m.last.IsZero() {
		m.longest.Store(max(m.longest.Load(), int64(now.Sub(m.last))))
	}
	m.last = now
}
