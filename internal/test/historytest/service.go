package historytest

import (
	"maps"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// keys names the counters.
var keys = []string{"a", "b"}

// state has no references in its elements. Otherwise a snapshot would wait for a mutex during a slow Apply, and stop the virtual clock.
type state struct {
	Counters statemachine.Map[string, int]
	Writes   statemachine.Map[int, appliedWrite] // by ID
}

// appliedWrite records how often a write was applied, and its last result.
type appliedWrite struct{ Times, Result int }

type incrementArgs struct {
	Key     string
	ID      int
	Padding string
}

const slowApplyTime = 40 * time.Millisecond

var (
	increment = declareIncrement(new(atomic.Bool))
	get       = statemachine.Read("get", func(s *state, key string) (int, error) { return s.Counters.At(key), nil }).Key()
	// listWrites returns all writes of the key's shard.
	listWrites = statemachine.Read("writes", func(s *state, _ string) (map[int]appliedWrite, error) {
		return maps.Collect(s.Writes.All()), nil
	}).Key()
)

// declareIncrement declares a write that returns the new value of a counter.
func declareIncrement(isSlow *atomic.Bool) *statemachine.Command[*state, incrementArgs, int] {
	return statemachine.Write("increment", func(s *state, _ statemachine.Meta, a incrementArgs) (int, error) {
		if isSlow.Load() {
			time.Sleep(slowApplyTime)
		}
		value := s.Counters.At(a.Key) + 1
		s.Counters.Set(a.Key, value)
		s.Writes.Set(a.ID, appliedWrite{Times: s.Writes.At(a.ID).Times + 1, Result: value})
		return value, nil
	}).Key("Key")
}

func newService(isSlow *atomic.Bool) server.Service {
	return server.Typed(func() *state { return new(state) }, declareIncrement(isSlow), get, listWrites)
}
