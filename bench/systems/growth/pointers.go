package main

import (
	"bufio"
	"iter"
	"maps"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/connectraft/connect/statemachine"
)

// This file has the state machines of -pointers, whose elements commands modify in place.

const (
	districts = 4
	// candidateBytes is the memory of a candidate with its slice.
	candidateBytes = 64
)

// candidate counts the votes for a name, and assigns them to the districts in turn.
type candidate struct {
	Votes      int
	ByDistrict []int
}

func newCandidate() *candidate { return &candidate{ByDistrict: make([]int, districts)} }

// vote returns the new count.
func (c *candidate) vote() int {
	c.ByDistrict[c.Votes%districts]++
	c.Votes++
	return c.Votes
}

// count returns the sum of the districts, so that the verification of a run covers the slice. c may be nil.
func (c *candidate) count() (votes int) {
	if c == nil {
		return 0
	}
	for _, n := range c.ByDistrict {
		votes += n
	}
	return votes
}

// inspectCandidates is like inspectState. named is the candidate of query.Name, or nil.
func inspectCandidates(query inspectArgs, named *candidate, all iter.Seq2[string, *candidate]) inspection {
	return inspectState(query, named.count(), func(yield func(string, int) bool) {
		for name, c := range all {
			if !yield(name, c.count()) {
				return
			}
		}
	})
}

// voteIn adds a vote to a Go map, and returns the new count of the name.
func voteIn(candidates map[string]*candidate, name string) int {
	c := candidates[name]
	if c == nil {
		c = newCandidate()
		candidates[name] = c
	}
	return c.vote()
}

// goMapElection is like goMapTally.
type goMapElection struct{ Candidates map[string]*candidate }

func newGoMapElection() *goMapElection { return &goMapElection{Candidates: map[string]*candidate{}} }

func (e *goMapElection) Apply(_ statemachine.Meta, v vote) (int, error) {
	pauses.observe()
	return voteIn(e.Candidates, v.Name), nil
}

func (e *goMapElection) Query(v vote) (int, error) { return e.Candidates[v.Name].count(), nil }

func (e *goMapElection) fill(_ statemachine.Meta, keys keyRange) (struct{}, error) {
	for name := range keys.names() {
		voteIn(e.Candidates, name)
	}
	return struct{}{}, nil
}

func (e *goMapElection) inspect(query inspectArgs) (inspection, error) {
	return inspectCandidates(query, e.Candidates[query.Name], maps.All(e.Candidates)), nil
}

// mapElection is like mapTally.
type mapElection struct {
	Candidates statemachine.Map[string, *candidate]
}

func newMapElection() *mapElection { return new(mapElection) }

func (e *mapElection) vote(name string) int {
	c := e.Candidates.At(name)
	if c == nil {
		c = newCandidate()
		e.Candidates.Set(name, c)
	}
	return c.vote()
}

func (e *mapElection) Apply(_ statemachine.Meta, v vote) (int, error) {
	pauses.observe()
	return e.vote(v.Name), nil
}

func (e *mapElection) Query(v vote) (int, error) { return e.Candidates.At(v.Name).count(), nil }

func (e *mapElection) fill(_ statemachine.Meta, keys keyRange) (struct{}, error) {
	for name := range keys.names() {
		e.vote(name)
	}
	return struct{}{}, nil
}

func (e *mapElection) inspect(query inspectArgs) (inspection, error) {
	return inspectCandidates(query, e.Candidates.At(query.Name), e.Candidates.All()), nil
}

// fsmElection is like fsmTally.
type fsmElection map[string]*candidate

func (e fsmElection) vote(name string) int { return voteIn(e, name) }

func (e fsmElection) inspect(query inspectArgs) inspection {
	return inspectCandidates(query, e[query.Name], maps.All(e))
}

func (e fsmElection) snapshot() raft.FSMSnapshot {
	entries := make([]fsmEntry[candidate], 0, len(e))
	for name, c := range e {
		entries = append(entries, fsmEntry[candidate]{name, candidate{c.Votes, slices.Clone(c.ByDistrict)}})
	}
	return fsmSnapshot[candidate]{entries, appendCandidate}
}

func appendCandidate(record []byte, c candidate) []byte {
	record = appendCount(record, c.Votes)
	for _, votes := range c.ByDistrict {
		record = appendCount(record, votes)
	}
	return record
}

func (e *fsmElection) reset(count uint64) { *e = make(fsmElection, count) }

func (e fsmElection) decode(name string, r *bufio.Reader) (err error) {
	c := newCandidate()
	c.Votes, err = readCount(r)
	for i := 0; i < districts && err == nil; i++ {
		c.ByDistrict[i], err = readCount(r)
	}
	e[name] = c
	return err
}
