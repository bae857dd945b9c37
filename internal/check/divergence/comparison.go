package divergence

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/state/value"
)

// Report describes how the replica of a member has diverged from the local replica. See node.Divergence for the fields.
type Report struct {
	Member uint64
	Found  time.Time
	Index  uint64
	What   string

	OtherBinary bool
}

// Checksums is the message that a replica sends in an exchange.
type Checksums struct {
	// Program is a checksum of the command declarations and of the state's type. An upgrade that adds a field may change
	// responses and state checksums, so only timers and rows are compared if this value differs.
	Program uint64 `json:"program"`
	// Build is a checksum of executable.ID and of the service, because one executable may choose among several.
	Build uint64 `json:"build"`
	// ZoneData is the result of contract.ReplayChecker.ZoneData. Release 0.14 omits it.
	ZoneData string `json:"zone_data,omitempty"`
	// Applied is the applied index. The state has not changed from index Since to Applied. If Since is greater than Applied,
	// neither replica checksums its current state.
	Applied uint64 `json:"applied"`
	Since   uint64 `json:"since"`
	// Responses and States are in log order.
	Responses []responseSum `json:"-"`
	States    []stateSum    `json:"states,omitempty"`
	// Packed and WithoutWording replace Responses in transit; see packed.go.
	Packed         []byte `json:"packed,omitempty"`
	WithoutWording []byte `json:"without_wording,omitempty"`
	// Timers reports for each declared statemachine.Timer whether it has pending timers.
	Timers map[string]bool `json:"timers,omitempty"`
	// OnDisk is set if the state is on disk. It then has only a sample, unless it has a Hash method.
	OnDisk bool `json:"on_disk,omitempty"`
	// RowSeed is nonzero in an exchange of Rows, which has no Responses and States; see rows.go.
	RowSeed uint64    `json:"row_seed,omitempty"`
	Rows    rowSample `json:"rows,omitzero"`
	// Structure is that of the state's type. It is sent if a peer may run another binary, except in an exchange of Rows. The current
	// state then has stateSum.Portable set.
	Structure value.Structure `json:"structure,omitempty"`
	// Agreed holds the sender's results for its peers, by replica ID: the index up to which the two replicas are equal, or 0 if they
	// have diverged. Peers without a result are omitted.
	Agreed map[uint64]uint64 `json:"agreed,omitempty"`

	// windowRows is Machine.windowRows, in an exchange of Rows.
	windowRows rowSample
}

// hasState reports whether there is a digest or a hash of a state. A sample is too small to outweigh different responses.
func (c *Checksums) hasState() bool {
	return slices.ContainsFunc(c.States, func(s stateSum) bool { return len(s.Sums) > 0 })
}

func (c *Checksums) hasHash() bool {
	return slices.ContainsFunc(c.States, func(s stateSum) bool { return s.ByHash })
}

func (c *Checksums) hasPartialState() bool {
	return slices.ContainsFunc(c.States, func(s stateSum) bool { return s.Partial })
}

// hasCompleteState reports whether c has state checksums, and none of them is partial.
func (c *Checksums) hasCompleteState() bool { return c.hasState() && !c.hasPartialState() }

// hasSameCommands reports whether two replicas have applied the same commands.
func (c *Checksums) hasSameCommands(other *Checksums) bool {
	return max(c.Since, other.Since) <= min(c.Applied, other.Applied)
}

// replicaPair identifies the two replicas of a comparison. A restart rebuilds the state, possibly with another binary, so it
// invalidates earlier results.
type replicaPair struct {
	self uint64 // the local replica ID
	run  uint64 // changes when the peer restarts
}

// comparison accumulates the results of the exchanges with one peer.
type comparison struct {
	pair replicaPair
	// hasFailed is set if the peer's replica has failed.
	hasFailed bool
	// otherBinary is set if the peer has another Checksums.Build.
	otherBinary bool
	// otherZoneData is set if the peer is known to have another Checksums.ZoneData.
	otherZoneData bool
	// structure is the Checksums.Structure of a peer with another binary.
	structure value.Structure
	// comparedAt is the time of the last exchange. Responses have been compared up to the index comparedUpTo.
	comparedAt   time.Time
	comparedUpTo uint64
	// settledAt is the local applied index at the last exchange in which both replicas had applied the same commands.
	settledAt uint64

	// found is when the divergence was detected. Invariant: it is zero unless diverged returns true.
	found time.Time
	// response is the first mismatch of responses. tolerated is the first among responses that may differ harmlessly, and is
	// reported only while the states differ too.
	response, tolerated mismatch
	// isReworded is set if a response was tolerated only because nothing but its text differs.
	isReworded bool
	// state is the first mismatch of states since they were last equal.
	state mismatch
	// fields lists the fields that differed at the last comparison of states or rows. "" stands for a state without fields.
	fields []string
	// inconclusive is set if state comes from the Hash methods of different builds, whose algorithms may differ. Such a
	// mismatch is reported only if a response differs too.
	inconclusive bool
	// contradictedAt is the index of the first mismatch that no correct rollout can cause, or 0. It is cleared when different states
	// become equal. Between binaries, a response, a Hash method or an enum may have changed without harm, so those do not count.
	contradictedAt uint64
	// ownAgreed and peerAgreed are the Checksums.Agreed of the last exchange.
	ownAgreed, peerAgreed map[uint64]uint64
	// stateAt is the highest index at which the states were compared.
	stateAt uint64
	// comparesStates is set if the replicas have state checksums that should be comparable.
	comparesStates bool

	// needsRows is set if the state checksums are partial or not comparable, unless lacksRows shows that the state has no row
	// checksums. rowsAt is the highest index at which rows were compared.
	needsRows, lacksRows bool
	rowsAt               uint64
}

// mismatch is something that differs at an index. The zero value is none.
type mismatch struct {
	index uint64
	what  string
}

// update compares the checksums of one exchange.
func (c *comparison) update(own, other *Checksums, now time.Time) {
	if c.hasFailed = other == nil; c.hasFailed {
		return
	}
	c.otherBinary = own.Build != other.Build
	c.otherZoneData = other.ZoneData != "" && own.ZoneData != other.ZoneData
	if own.RowSeed != 0 {
		c.compareRows(own, other)
	} else {
		c.compareChecksums(own, other, now)
	}

	switch {
	case !c.diverged():
		c.found = time.Time{}
	case c.found.IsZero():
		c.found = now
	}
}

// compareChecksums compares responses, timers and states, as far as the binaries of the replicas allow.
func (c *comparison) compareChecksums(own, other *Checksums, now time.Time) {
	switch {
	case own.Program == other.Program:
		// A new build may correct a response, and no client receives a replayed response. Both are harmless if the states stay equal.
		c.compareResponses(own.Responses, other.Responses, func(replayed bool) bool {
			if own.OnDisk != other.OnDisk && !own.hasHash() && !other.hasHash() { // at most a sample will be compared
				return replayed && c.otherBinary
			}
			if c.otherBinary {
				return replayed || own.hasState() || other.hasState()
			}
			return replayed && (own.hasCompleteState() || other.hasCompleteState())
		})
	case len(own.Timers) != len(other.Timers):
		c.compareTimers(own, other)
	}

	c.ownAgreed, c.peerAgreed = own.Agreed, other.Agreed
	if c.otherBinary && other.Structure != nil {
		c.structure = other.Structure
	}

	mayRenumber := c.otherBinary && slices.ContainsFunc(own.States, func(s stateSum) bool { return s.hasEnum })
	isPortable := own.Structure != nil && other.Structure != nil
	isComparable := own.Program == other.Program && (isPortable || !mayRenumber)
	if isComparable {
		c.compareStates(own.States, other.States)
	}
	c.needsRows = !c.lacksRows && (!isComparable || own.hasPartialState() || other.hasPartialState())

	c.comparedAt, c.comparedUpTo = now, max(c.comparedUpTo, min(own.Applied, other.Applied))
	if own.hasSameCommands(other) {
		c.settledAt = own.Applied
	}
	hasChecksums := own.hasState() || other.hasState() || own.OnDisk
	c.comparesStates = isComparable && hasChecksums
}

func (c *comparison) diverged() bool {
	isStateConclusive := !c.inconclusive || c.tolerated.index != 0
	statesDiffer := c.state.index != 0 && isStateConclusive
	return c.response.index != 0 || statesDiffer
}

// compareResponses compares the checksums that cover the same responses. Both lists are in the order of the log.
func (c *comparison) compareResponses(own, other []responseSum, isTolerated func(replayed bool) bool) {
	for _, a := range own {
		i, ok := slices.BinarySearchFunc(other, a, func(x, y responseSum) int {
			return cmp.Or(cmp.Compare(x.First, y.First), cmp.Compare(x.Nth, y.Nth))
		})
		if !ok || other[i].Last != a.Last || other[i].Sum == a.Sum {
			continue
		}
		first := &c.response
		switch {
		case isTolerated(a.Replayed || other[i].Replayed):
			first = &c.tolerated
		case !c.otherBinary:
			c.contradictedAt = cmp.Or(c.contradictedAt, a.First)
		case a.WithoutWording != 0 && a.WithoutWording == other[i].WithoutWording:
			first, c.isReworded = &c.tolerated, true
		}
		if first.index == 0 {
			*first = mismatch{a.First, a.describe()}
		}
	}
}

func (a *responseSum) describe() string {
	switch {
	case a.command != "":
		return fmt.Sprintf("the response to %q at index %d", a.command, a.First)
	case a.First == a.Last:
		return fmt.Sprintf("a response at index %d", a.First)
	}
	return fmt.Sprintf("responses between index %d and %d", a.First, a.Last)
}

// compareStates compares the newest state of which both have a checksum.
func (c *comparison) compareStates(own, other []stateSum) {
	for _, a := range slices.Backward(own) {
		for _, b := range slices.Backward(other) {
			index := max(a.First, b.First)
			a, b := commonSums(a, b)
			if index > min(a.Last, b.Last) || index < c.stateAt || !a.isComparable(&b) {
				continue
			}
			if c.otherBinary && a.hasEnum && (!a.Portable || !b.Portable) {
				continue
			}

			fields, differs := c.differingFields(&a, &b)
			mayBeHarmless := c.otherBinary && (a.ByHash || a.hasEnum)
			if differs && !mayBeHarmless {
				c.contradictedAt = cmp.Or(c.contradictedAt, index)
			}

			c.stateAt, c.fields = index, fields
			switch {
			case c.state.index != 0 && (a.Partial || b.Partial): // equal samples may have skipped the values that differ
			case !differs && c.state.index != 0:
				c.state, c.tolerated, c.contradictedAt = mismatch{}, mismatch{}, 0
			case !differs:
				c.tolerated = mismatch{}
			case c.state.index == 0:
				c.state = stateMismatch(index, fields)
				c.inconclusive = c.otherBinary && a.ByHash
			}
			return
		}
	}
}

// commonSums replaces the sums of both states by their samples, unless both have sums.
func commonSums(a, b stateSum) (_, _ stateSum) {
	if len(a.Sums) == 0 || len(b.Sums) == 0 {
		a.Sums, b.Sums = a.Sample, b.Sample
		a.Enums, b.Enums = a.SampleEnums, b.SampleEnums
	}
	return a, b
}

// isComparable reports whether two checksums were computed in the same way.
func (s *stateSum) isComparable(other *stateSum) bool {
	return len(s.Sums) > 0 && len(s.Sums) == len(other.Sums) && s.ByHash == other.ByHash
}

// differingFields reports whether two comparable states differ, and names the fields if they are known.
func (c *comparison) differingFields(own, other *stateSum) (names []string, differs bool) {
	for i, sum := range own.Sums {
		usesEnums := c.otherBinary && own.Enums[i] != nil && other.Enums[i] != nil
		if sum == other.Sums[i] || usesEnums && !value.EnumsDiffer(own.Enums[i], other.Enums[i]) {
			continue
		}

		differs = true
		if i < len(own.fields) {
			names = append(names, own.fields[i])
		} else {
			names = append(names, "")
		}
	}
	return names, differs
}

func stateMismatch(index uint64, fields []string) mismatch {
	if names := strings.Join(fields, ", "); names != "" {
		return mismatch{index, fmt.Sprintf("the state (%s) at index %d", names, index)}
	}
	return mismatch{index, fmt.Sprintf("the state at index %d", index)}
}

func (c *comparison) report(peer uint64) Report {
	response := c.response
	isEarlier := response.index == 0 || c.tolerated.index < response.index
	if c.state.index != 0 && c.tolerated.index != 0 && isEarlier {
		response = c.tolerated
	}
	first := cmp.Or(response, c.state)
	d := Report{Member: replicaid.Member(peer), Found: c.found, Index: first.index, What: first.what, OtherBinary: c.otherBinary}
	if response.index != 0 && c.state.index != 0 {
		d.Index, d.What = min(response.index, c.state.index), response.what+" and "+c.state.what
	}
	return d
}
