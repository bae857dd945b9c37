package divergence

import (
	"io"
	"log/slog"
	"reflect"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/state/adapter"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/statemachine"
)

const (
	// windowSeconds divides replicated time into windows. The first windowCommands responses of a window get a checksum each.
	windowSeconds  = 10
	windowCommands = 256
	// In the rest of a window only every sampleEvery-th entry is checksummed, because checksumming all entries would cost
	// more than 1 % of the throughput. The sampled entries in a block of blockEntries indexes share one checksum.
	sampleEvery  = 8
	blockEntries = 1024

	// responsesMax limits the retained response checksums. responsesIdle of them remain after all peers were compared.
	responsesMax  = 512
	responsesIdle = 32
	// statesMax limits the retained checksums of earlier states.
	statesMax = 3
)

// responseSum is the checksum of one response, or of the responses of the sampled entries from First to Last.
type responseSum struct {
	First uint64 `json:"f"`
	Last  uint64 `json:"l"`
	// Nth is the position of the command in its entry, starting at 1. It is 0 for a block.
	Nth uint32 `json:"n,omitempty"`
	Sum uint32 `json:"s"`
	// WithoutWording is like Sum, for typed.ChecksumWithoutWording. It is 0 from release 0.14.
	WithoutWording uint16 `json:"-"`
	// Replayed is set if the replica had not caught up yet, so that no client received the response.
	Replayed bool `json:"r,omitempty"`

	// command is the name of a typed command, for messages.
	command string
}

func (s *responseSum) include(response []byte) {
	s.Sum = uint32(value.Mix(uint64(s.Sum), typed.ResponseChecksum(response)))
	s.WithoutWording = max(1, uint16(value.Mix(uint64(s.WithoutWording), typed.ChecksumWithoutWording(response))))
}

// stateSum is the checksum of the state that a replica had at all indexes from First to Last.
type stateSum struct {
	First uint64 `json:"first"`
	Last  uint64 `json:"last"`
	// Sums is value.Digest.Sums. It is empty if the state has neither a digest nor a hash.
	Sums []uint64 `json:"sums"`
	// Sample holds the sums of value.Type.Sample, which are compared if a state is on disk.
	Sample []uint64 `json:"sample,omitempty"`
	// ByHash is set if the sum comes from the Hash method of the state machine. Partial is value.Digest.Partial.
	ByHash  bool `json:"hash,omitempty"`
	Partial bool `json:"partial,omitempty"`
	// Portable is set if another binary can compare the state even if it has enums. Enums and SampleEnums are then the results of
	// value.Type.DigestEnums and SampleEnums, or empty if it has none.
	Portable    bool           `json:"portable,omitempty"`
	Enums       map[int][]byte `json:"enums,omitempty"`
	SampleEnums map[int][]byte `json:"sample_enums,omitempty"`

	fields  []string
	hasEnum bool
}

// Machine wraps a state machine, and checksums its responses and its state. Only the apply stage may use it, except for the
// atomic fields.
//
// Invariant: responses and states are in log order.
type Machine struct {
	statemachine.Machine
	group    uint64
	log      *slog.Logger
	caughtUp *atomic.Bool
	// used is set once the state may differ from the initial state.
	used atomic.Bool
	// pause accumulates the nanoseconds that the Detector must sleep to make up for computing state checksums.
	pause atomic.Int64
	// IgnoredSnapshot is set if the last Restore never called Read.
	IgnoredSnapshot bool

	// index is the entry of the last command, or 0 after Reset. nth counts the applied commands of that entry.
	index uint64
	nth   uint32
	// window is the current time window. commands counts its individually checksummed commands.
	window   int64
	commands int
	// sampled is set if the responses of the current entry belong to a block.
	sampled bool
	// inBlock is set if the last element of responses is a block that may still grow.
	inBlock   bool
	responses []responseSum

	// wantState requests a state checksum at the start of the next window, which gives busy replicas a common index to
	// compare. Each exchange sets it, so the rate of exchanges also limits this work.
	wantState bool
	states    []stateSum
	// wantPortable is set if the last exchange has sent Checksums.Structure. Enums are marshaled only then, because that is slow.
	wantPortable bool
	// current caches the state checksum until the next command.
	current *stateSum
	// sumTook is how long the last state checksum has blocked commands.
	sumTook time.Duration
	// windowWork is like wantState, for windowRows. It is the work to spend on them, or 0 if none are requested.
	windowWork int
	windowRows rowSample
	// peerStructures are those of the peers with another binary, at the last exchange of rows.
	peerStructures []value.Structure
	// panicked is set once a panic in Hash was logged.
	panicked bool
}

var _ typed.Wrapper[statemachine.Machine] = (*Machine)(nil)
var _ contract.Capturer = (*Machine)(nil)

// Apply applies a command to the wrapped state machine, and returns the response unchanged.
func (m *Machine) Apply(meta statemachine.Meta, command []byte) ([]byte, error) {
	if meta.Index != m.index {
		m.startEntry(meta)
	}
	response, err := m.Machine.Apply(meta, command)

	m.nth++
	switch {
	case m.sampled:
		m.responses[len(m.responses)-1].include(response)
	case m.commands < windowCommands:
		m.commands++
		name, _, _ := typed.Split(command)
		sum := responseSum{First: m.index, Last: m.index, Nth: m.nth, command: string(name)}
		sum.include(response)
		m.add(sum)
	}
	return response, err
}

// startEntry runs before the first command of an entry.
func (m *Machine) startEntry(meta statemachine.Meta) {
	if m.index == 0 {
		m.MarkUsed()
	}
	if window := (meta.Time.Unix() + int64(m.group%windowSeconds)) / windowSeconds; window != m.window { // staggered by group
		m.window, m.commands = window, 0
		if m.wantState {
			m.wantState = false
			m.states = append(m.states[max(0, len(m.states)+1-statesMax):], m.stateAt(meta.Index-1))
		}
		if m.windowWork > 0 {
			m.windowWork, m.windowRows = 0, m.rowsAt(meta.Index-1, meta.Index, m.windowWork)
		}
	}
	m.index, m.nth, m.current = meta.Index, 0, nil
	m.sampled = m.commands == windowCommands && m.index%sampleEvery == 0
	switch last := len(m.responses) - 1; {
	case !m.sampled:
	case m.inBlock && m.responses[last].First/blockEntries == m.index/blockEntries:
		m.responses[last].Last = m.index
	default:
		m.add(responseSum{First: m.index, Last: m.index})
	}
}

func (m *Machine) add(sum responseSum) {
	limit := responsesMax
	if sum.Replayed = !m.caughtUp.Load(); sum.Replayed {
		limit = 2 * responsesIdle // all groups replay at once, and no exchange trims their checksums meanwhile
	}
	if len(m.responses) >= limit {
		m.responses = slices.Delete(m.responses, 0, responsesIdle)
	}
	m.responses, m.inBlock = append(m.responses, sum), sum.Nth == 0
}

// responsesAfter returns the checksums that cover entries after an index. They alias m.responses.
func (m *Machine) responsesAfter(index uint64) []responseSum {
	if i := slices.IndexFunc(m.responses, func(a responseSum) bool { return a.Last > index }); i >= 0 {
		return m.responses[i:]
	}
	return nil
}

// trim frees the checksums of responses up to an index. The last few stay, to explain a difference after a peer's restart.
func (m *Machine) trim(index uint64) {
	if keep := max(len(m.responsesAfter(index)), responsesIdle); keep < len(m.responses) {
		m.responses = slices.Clone(m.responses[len(m.responses)-keep:])
	}
}

// unchangedSince returns the first index at which the state is known to equal the current state.
func (m *Machine) unchangedSince(applied uint64) uint64 {
	switch {
	case m.index != 0:
		return m.index
	case m.current != nil:
		return m.current.First
	}
	return applied
}

// stateAt returns the checksum of the current state. applied is the current applied index.
func (m *Machine) stateAt(applied uint64) stateSum {
	if m.current == nil || m.wantPortable && !m.current.Portable {
		start := time.Now()
		sum := m.sumState()
		sum.First = m.unchangedSince(applied)
		m.current, m.sumTook = &sum, time.Since(start)
	}
	m.current.Last = applied
	return *m.current
}

// sumState computes the state checksum, or returns the zero value if the state machine supports none. It never uses the
// bytes of a snapshot, which may differ for equal states.
func (m *Machine) sumState() stateSum {
	if sum := m.hash(); sum != 0 {
		return stateSum{Sums: []uint64{sum}, ByHash: true}
	}
	inner, ok := adapter.Innermost(m.Machine).(typed.Machine)
	if !ok {
		return stateSum{}
	}
	d := inner.Digest()
	m.pause.Add(int64(d.Work) * int64(valuePause))
	start := time.Now()
	sum := stateSum{Sums: d.Sums, Partial: d.Partial, fields: d.Fields, hasEnum: d.HasEnum, Portable: m.wantPortable}
	if s := typed.As[typed.Sampler](m.Machine); s != nil {
		sample := s.Sample((*value.Type).Sample)
		sum.hasEnum = sum.hasEnum || sample.HasEnum
		if sum.Portable && sum.hasEnum {
			m.addEnums(&sum, s)
		}
		if sum.Sample = sample.Sums; len(d.Sums) == 0 { // the Maps are on disk, where the cost depends on the page cache
			sum.fields, sum.Partial = sample.Fields, sample.Partial
			m.pause.Add(hashPauseFactor * int64(time.Since(start)))
		}
	}
	return sum
}

// addEnums sets the enum checksums of sum.
func (m *Machine) addEnums(sum *stateSum, s typed.Sampler) {
	sum.SampleEnums = s.Sample((*value.Type).SampleEnums).Enums
	if len(sum.Sums) > 0 {
		d := s.Sample((*value.Type).DigestEnums)
		sum.Enums = d.Enums
		m.pause.Add(int64(d.Work) * int64(valuePause))
	}
}

// structure returns the value for Checksums.Structure. It is nil if the state has no digest.
func (m *Machine) structure() (structure value.Structure) {
	if s := typed.As[typed.Sampler](m.Machine); s != nil {
		s.Sample(func(t *value.Type, _ reflect.Value) value.Digest {
			structure = t.Structure()
			return value.Digest{}
		})
	}
	return structure
}

// hash calls the Hash method of the state machine. It returns 0 if the method is missing or panics. All members hash the
// same states, so an unrecovered panic would stop the group on every member, and again after each restart.
func (m *Machine) hash() uint64 {
	h, ok := m.Machine.(statemachine.Hasher)
	if !ok {
		return 0
	}
	start := time.Now()
	defer func() {
		m.pause.Add(hashPauseFactor * int64(time.Since(start)))
		if v := recover(); v != nil && !m.panicked {
			m.panicked = true
			m.log.Error("panic", "where", "Hash; skipping the state comparison", "value", v, "stack", string(debug.Stack()))
		}
	}()
	return h.Hash()
}

// Reset discards the state checksums. It must be called before the state is loaded from a snapshot or from disk.
func (m *Machine) Reset() {
	m.index, m.inBlock, m.states, m.current, m.windowRows = 0, false, nil, nil, rowSample{}
}

// MarkUsed records that the state may differ from the initial state. Unused groups are not compared.
func (m *Machine) MarkUsed() { m.used.Store(true) }

// Restore implements statemachine.Machine.
func (m *Machine) Restore(r io.Reader) error {
	m.Reset()
	m.MarkUsed()
	m.IgnoredSnapshot = true
	return m.Machine.Restore(snapshotReader{r, m})
}

// snapshotReader clears Machine.IgnoredSnapshot when it is read.
type snapshotReader struct {
	io.Reader
	machine *Machine
}

func (r snapshotReader) Read(p []byte) (int, error) {
	r.machine.IgnoredSnapshot = false
	return r.Reader.Read(p)
}

// Capture forwards to the wrapped state machine.
func (m *Machine) Capture(reserve contract.Reserve) contract.View {
	return contract.Capture(m.Machine, reserve)
}

// Unwrap returns the wrapped state machine.
func (m *Machine) Unwrap() statemachine.Machine { return m.Machine }

// stateTypeOf returns the type that holds a machine's state.
func stateTypeOf(machine statemachine.Machine) reflect.Type {
	machine = adapter.Innermost(machine)
	if m, ok := machine.(typed.StateHolder); ok {
		return m.StateType()
	}
	return reflect.TypeOf(machine)
}
