package node

import (
	"io"
	"log/slog"
	"reflect"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/internal/value"
	"github.com/connectraft/connect/statemachine"
)

// Replicas that apply the same command differently have diverged, and raft does not notice. So each replica keeps checksums of
// its recent answers and of its state, and compare.go exchanges them. What is checksummed depends only on the log, so the replicas
// choose alike without a message. Each checksum names what it covers, and is compared only with one that covers the same.

const (
	// windowSeconds divides replicated time into windows. The first windowCommands answers of a window get a checksum each.
	windowSeconds  = 10
	windowCommands = 256
	// Of the further entries only every sampleEvery-th is checksummed, because all of them would cost more than 1 % of the
	// throughput. The entries of a block share one checksum.
	sampleEvery  = 8
	blockEntries = 1024

	answersKept = 512 // checksums of answers, at most
	answersIdle = 32  // those that are kept during a replay, and after the peers have had them
	statesKept  = 3   // checksums of earlier states
)

// answerSum is the checksum of one answer, or of the answers of the sampled entries from First to Last.
type answerSum struct {
	First uint64 `json:"f"`
	Last  uint64 `json:"l"`
	Nth   uint32 `json:"n,omitempty"` // the position of the command in its entry, from 1; 0 = a block
	Sum   uint32 `json:"s"`
	// Replayed says that the replica had not caught up yet, so no client has got this answer.
	Replayed bool `json:"r,omitempty"`

	command string // its name, if it is a typed command
}

// stateSum is the checksum of the state that a replica had at all indexes from First to Last.
type stateSum struct {
	First uint64   `json:"first"`
	Last  uint64   `json:"last"`
	Sums  []uint64 `json:"sums"` // as in value.Digest; none = the state cannot be compared
	// ByHash says that the sum is that of the state's own Hash. Partial is as in value.Digest.
	ByHash  bool `json:"hash,omitempty"`
	Partial bool `json:"partial,omitempty"`

	fields []string
}

// checkedMachine checksums the answers and the state of a state machine. The apply stage owns it.
type checkedMachine struct {
	statemachine.Machine
	group    uint64
	log      *slog.Logger
	caughtUp *atomic.Bool
	used     atomic.Bool  // the state may be another than the initial one; any goroutine may read it
	rest     atomic.Int64 // nanoseconds that the comparer has to pause for the checksums of the state; it resets them

	index    uint64 // of the last command; 0 = none since the state was replaced
	nth      uint32 // commands of that entry so far
	window   int64
	commands int  // with a checksum of their own in this window
	sampled  bool // the answers of this entry belong to a block
	inBlock  bool // the last of answers is a block that may grow
	answers  []answerSum

	// armed asks for a checksum of the state at the start of the next window, where replicas that never rest have the same state.
	// Each exchange sets it, so the pace of the exchanges bounds that work too.
	armed    bool
	states   []stateSum
	present  *stateSum // nil = not computed since the last command
	panicked bool      // Hash has, and that is logged
}

func (m *checkedMachine) Apply(meta statemachine.Meta, command []byte) ([]byte, error) {
	if meta.Index != m.index {
		m.beginEntry(meta)
	}
	answer, err := m.Machine.Apply(meta, command)
	m.nth++
	switch {
	case m.sampled:
		block := &m.answers[len(m.answers)-1]
		block.Sum = uint32(value.Mix(uint64(block.Sum), typed.AnswerSum(answer)))
	case m.commands < windowCommands:
		m.commands++
		name, _, _ := typed.Split(command)
		m.add(answerSum{First: m.index, Last: m.index, Nth: m.nth, Sum: uint32(value.Mix(0, typed.AnswerSum(answer))),
			command: string(name)})
	}
	return answer, err
}

// beginEntry runs before the first command of an entry.
func (m *checkedMachine) beginEntry(meta statemachine.Meta) {
	if m.index == 0 {
		m.used.Store(true)
	}
	if window := (meta.Time.Unix() + int64(m.group%windowSeconds)) / windowSeconds; window != m.window { // groups take turns
		m.window, m.commands = window, 0
		if m.armed {
			m.armed = false
			m.states = append(m.states[max(0, len(m.states)+1-statesKept):], m.stateAt(meta.Index-1))
		}
	}
	m.index, m.nth, m.present = meta.Index, 0, nil
	m.sampled = m.commands == windowCommands && m.index%sampleEvery == 0
	switch last := len(m.answers) - 1; {
	case !m.sampled:
	case m.inBlock && m.answers[last].First/blockEntries == m.index/blockEntries:
		m.answers[last].Last = m.index
	default:
		m.add(answerSum{First: m.index, Last: m.index})
	}
}

func (m *checkedMachine) add(sum answerSum) {
	limit := answersKept
	if sum.Replayed = !m.caughtUp.Load(); sum.Replayed {
		limit = 2 * answersIdle // all groups replay at once, and no exchange trims their checksums meanwhile
	}
	if len(m.answers) >= limit {
		m.answers = slices.Delete(m.answers, 0, answersIdle)
	}
	m.answers, m.inBlock = append(m.answers, sum), sum.Nth == 0
}

// answersAfter returns the checksums that cover entries after an index. They alias m.answers.
func (m *checkedMachine) answersAfter(index uint64) []answerSum {
	if i := slices.IndexFunc(m.answers, func(a answerSum) bool { return a.Last > index }); i >= 0 {
		return m.answers[i:]
	}
	return nil
}

// trim frees the checksums of answers up to an index. The last few stay, to explain a difference after a peer's restart.
func (m *checkedMachine) trim(index uint64) {
	if keep := max(len(m.answersAfter(index)), answersIdle); keep < len(m.answers) {
		m.answers = slices.Clone(m.answers[len(m.answers)-keep:])
	}
}

// unchangedSince returns the first index at which the state is known to have been as it is now, at the index applied.
func (m *checkedMachine) unchangedSince(applied uint64) uint64 {
	switch {
	case m.index != 0:
		return m.index
	case m.present != nil:
		return m.present.First
	}
	return applied
}

// stateAt returns the checksum of the present state, which is that at the index applied.
func (m *checkedMachine) stateAt(applied uint64) stateSum {
	if m.present == nil {
		sum := m.sumState()
		sum.First = m.unchangedSince(applied)
		m.present = &sum
	}
	m.present.Last = applied
	return *m.present
}

// sumState computes the checksum of the state, without sums if there is none. It never uses the bytes of a snapshot, which may
// differ for equal states.
func (m *checkedMachine) sumState() stateSum {
	if sum := m.hash(); sum != 0 {
		return stateSum{Sums: []uint64{sum}, ByHash: true}
	}
	inner, ok := apply.Innermost(m.Machine).(interface{ Digest() value.Digest })
	if !ok {
		return stateSum{}
	}
	d := inner.Digest()
	m.rest.Add(int64(d.Work) * int64(valuePause))
	return stateSum{Sums: d.Sums, Partial: d.Partial, fields: d.Fields}
}

// hash returns the state's own Hash, 0 if it has none. A panic counts as none: all members hash the same states, so it would stop
// the group on all of them, and again after each restart.
func (m *checkedMachine) hash() uint64 {
	h, ok := m.Machine.(statemachine.Hasher)
	if !ok {
		return 0
	}
	begun := time.Now()
	defer func() {
		m.rest.Add(hashPauses * int64(time.Since(begun)))
		if v := recover(); v != nil && !m.panicked {
			m.panicked = true
			m.log.Error("panic", "where", "Hash; such a state is not compared", "value", v, "stack", string(debug.Stack()))
		}
	}()
	return h.Hash()
}

// replaced notes that the state is being replaced by one from a snapshot or from disk.
func (m *checkedMachine) replaced() {
	m.index, m.inBlock, m.states, m.present = 0, false, nil, nil
}

func (m *checkedMachine) Restore(r io.Reader) error {
	m.replaced()
	m.used.Store(true)
	return m.Machine.Restore(r)
}

// Freeze forwards to the wrapped machine, if that can freeze.
func (m *checkedMachine) Freeze() func(io.Writer) error { return statemachine.FreezeOf(m.Machine) }

// Unwrap returns the machine, which may keep its state on disk.
func (m *checkedMachine) Unwrap() statemachine.Machine { return m.Machine }

// stateTypeOf returns the type that holds a machine's state.
func stateTypeOf(machine statemachine.Machine) reflect.Type {
	machine = apply.Innermost(machine)
	if m, ok := machine.(interface{ StateType() reflect.Type }); ok {
		return m.StateType()
	}
	return reflect.TypeOf(machine)
}
