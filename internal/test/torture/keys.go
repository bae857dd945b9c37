package torture

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// The checker's work grows with the number of writes that may still take effect, with concurrency and
// with the length of a history, so these are bounded for each key. A key that has reached a bound is
// retired and replaced.
const (
	unknownMax     = 7 // writes with unknown outcome, or under way
	concurrentMax  = 6
	operationsMax  = 3000
	registersCount = 4
	countersCount  = 2
	exactCount     = 2
	beaconCount    = 1
)

// key is a register, which is set and read, or a counter, which is incremented and read.
type key struct {
	name    string
	counter bool
	exact   bool // a counter that only sessions use
	beacon  bool // a counter that only beacons increment; any number of its writes may be unknown

	structure *structure // nil unless this is the history of all keys of an instance; see structures.go

	// The keyspace's mutex guards the rest.
	history  []operation
	underway int // operations
	writing  int // those of them that are writes
	unknown  int
	values   int // counts the values written, so that each is unique
}

func (k *key) full() bool {
	return len(k.history)+k.underway >= operationsMax || k.unknown >= unknownMax && !k.beacon
}

// keyspace holds all keys of a run. Its methods may be called from any goroutine.
type keyspace struct {
	mu struct {
		sync.Mutex
		active, retired []*key // in active, the exact keys and the beacon key come last
		made            int
		random          *rand.Rand
		outcomes        map[outcome]int
		acknowledged    []int64 // return times of the acknowledged writes; calls has their call times
		calls           []int64
	}
}

func newKeyspace(random *rand.Rand) *keyspace {
	s := &keyspace{}
	s.mu.random = random
	s.mu.outcomes = map[outcome]int{}
	s.rotate()
	return s
}

// rotate gives the clients fresh keys. Operations under way end on the old ones.
func (s *keyspace) rotate() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.retired = append(s.mu.retired, s.mu.active...)
	s.mu.active = nil
	for i := range registersCount + countersCount + exactCount + beaconCount {
		s.mu.active = append(s.mu.active, s.freshLocked(i))
	}
}

// freshLocked makes a new key for index i of active.
func (s *keyspace) freshLocked(i int) *key {
	s.mu.made++
	switch {
	case i < registersCount:
		return &key{name: fmt.Sprintf("r%d", s.mu.made)}
	case i < registersCount+countersCount:
		return &key{name: fmt.Sprintf("c%d", s.mu.made), counter: true}
	case i >= registersCount+countersCount+exactCount:
		return &key{name: fmt.Sprintf("b%d", s.mu.made), counter: true, beacon: true}
	}
	return &key{name: fmt.Sprintf("e%d", s.mu.made), counter: true, exact: true}
}

// orderLocked draws the order in which the active keys are tried. For half of a session's operations the
// exact keys come first.
func (s *keyspace) orderLocked(by user) []int {
	const shared = registersCount + countersCount
	order := s.mu.random.Perm(shared)
	exact := s.mu.random.Perm(exactCount)
	for i := range exact {
		exact[i] += shared
	}
	const beacon = shared + exactCount
	switch {
	case by == asBeacon, by == reading && s.mu.random.IntN(2) == 0:
		return []int{beacon}
	case by == anybody, by == reading:
		return order
	case by == watching:
		return exact
	case s.mu.random.IntN(2) == 0:
		return append(exact, order...)
	}
	return append(order, exact...)
}

// user is a kind of client, which decides the keys that it uses.
type user int

const (
	anybody   user = iota // all but exact keys
	inSession             // all keys
	watching              // exact keys, to read them
	reading               // the others, to read them
	asBeacon              // beacons, to increment them
)

// begin begins an operation of a client: it draws a key, a kind and a value. ok is false when every key
// has reached its limit of concurrent operations.
func (s *keyspace) begin(by user) (k *key, o operation, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, i := range s.orderLocked(by) {
		if k = s.mu.active[i]; k.full() {
			s.mu.retired = append(s.mu.retired, k)
			k = s.freshLocked(i)
			s.mu.active[i] = k
		}
		free := k.exact || k.beacon // no limit, because porcupine does not judge these keys
		write := by == asBeacon ||
			by < watching && s.mu.random.IntN(2) == 0 && k.unknown+k.writing < unknownMax
		if k.underway >= concurrentMax && !free {
			continue
		}
		o = operation{Key: k.name, Kind: get}
		switch {
		case write && k.counter:
			o.Kind = incr
		case write:
			k.values++
			o.Kind, o.Value = set, fmt.Sprintf("%s.%d", k.name, k.values)
		}
		k.underway++
		if write {
			k.writing++
		}
		return k, o, true
	}
	return nil, operation{}, false
}

// finish records the end of an operation. A write whose outcome is unknown gets the return time never.
func (s *keyspace) finish(k *key, o operation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k.underway--
	if o.write() {
		k.writing--
		switch o.Outcome {
		case unknown:
			k.unknown++
			o.Return = never
		case applied:
			if k.beacon {
				break // beacons take another path than the writes that show that the cluster serves
			}
			s.mu.acknowledged = append(s.mu.acknowledged, o.Return)
			s.mu.calls = append(s.mu.calls, o.Call)
		}
	}
	if o.Via != viaWatcher && o.Via != viaBeacon { // some of their reads succeed whatever is broken
		s.mu.outcomes[o.Outcome]++
	}
	k.history = append(k.history, o)
}

// add records a read that did not go through begin.
func (s *keyspace) add(k *key, o operation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k.history = append(k.history, o)
}

// all returns every key of the run.
func (s *keyspace) all() []*key {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append(slices.Clone(s.mu.retired), s.mu.active...)
}

// counts returns how many operations have had each outcome.
func (s *keyspace) counts() (ok, definite, open int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.outcomes[applied], s.mu.outcomes[notApplied], s.mu.outcomes[unknown]
}

// firstWrite returns when the first write that was called at or after the given time was
// acknowledged.
func (s *keyspace) firstWrite(since int64) (at int64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at = never
	const disorder = int64(time.Second) // operations are noted a moment after they return
	for i := len(s.mu.calls) - 1; i >= 0 && s.mu.acknowledged[i] >= since-disorder; i-- {
		if s.mu.calls[i] >= since {
			at = min(at, s.mu.acknowledged[i])
		}
	}
	return at, at != never
}
