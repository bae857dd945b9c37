package statemachine_test

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/statemachine"
)

type (
	squad struct {
		Paid    int
		Charges []int
		Roster  map[int]bool
	}
	player struct {
		Email   string
		Squad   *squad
		Captain *player
		Scores  []int
		Card    *struct{ Notes []byte }
		Joined  int
		Seen    *int
	}
	// league has shared rows and slices. Atomic accepts it.
	league struct {
		Players statemachine.Table[int, *player]
		Squads  statemachine.Map[int, *squad]
		Indexes statemachine.Indexes
	}
	stand struct {
		Seats statemachine.Map[int, int]
	}
	// stadium adds nested Maps.
	stadium struct {
		League league
		Stands statemachine.Map[int, stand]
		Boxes  []stand
	}
)

const leaguePlayers, leagueSquads, leagueEmails = 12, 3, 16

// step makes a random change, and returns the number of payments. An error must roll it back.
func (s *league) step(r *rand.Rand, level int) (payments int, _ error) {
	id, email := r.IntN(leaguePlayers), fmt.Sprint(r.IntN(leagueEmails))
	team, hasSquad := s.Squads.Get(id % leagueSquads)
	if !hasSquad {
		team = &squad{Roster: map[int]bool{}}
		s.Squads.Set(id%leagueSquads, team)
	}

	p, isPresent := s.Players.Get(id)
	switch n := r.IntN(40); {
	case n == 0:
		s.Players.Delete(id)
		return 0, nil
	case n == 1:
		previous := s.Players
		s.Players = statemachine.Table[int, *player]{}
		for id, p := range previous.All() {
			_ = s.Players.Put(id, p) // the addresses differ
		}
		return 0, nil
	case n == 2:
		return 0, errors.New("failed")
	case !isPresent:
		p = &player{Squad: team, Card: new(struct{ Notes []byte })}
		if level >= 15 {
			p.Seen = &p.Joined
		}
		if id > 0 {
			p.Captain = s.Players.At(r.IntN(id))
		}
	}

	p.Email, p.Scores = email, slices.Insert(p.Scores, 0, id)[:min(len(p.Scores)+1, 9)]
	p.Card.Notes = slices.Insert(p.Card.Notes, 0, byte(id))
	if p.Seen != nil {
		*p.Seen++
	}
	if r.IntN(2) == 0 { // may exceed the length that a refused Put restores
		p.Card.Notes = make([]byte, r.IntN(2)*(1020+r.IntN(8)))
	}
	if s.Players.Put(id, p) != nil {
		return 0, nil
	}

	payer := p.Squad
	if r.IntN(2) == 0 {
		payer = s.Squads.At(r.IntN(leagueSquads))
	}
	if payer == nil {
		return 0, nil
	}
	payer.Paid++
	payer.Charges, payer.Roster[id] = slices.Insert(payer.Charges, 0, id)[:min(payer.Paid, len(payer.Charges)+1, 20)], true
	return 1, nil
}

func (s *stadium) step(r *rand.Rand, level int) (int, error) {
	id, first := r.IntN(4), r.IntN(200)
	place := s.Stands.At(id)
	switch n := r.IntN(12); {
	case n < 3:
		isEmpty := place.Seats.Len() == 0
		for seat := range r.IntN(100) {
			place.Seats.Set(first+seat, id)
		}
		if isEmpty {
			s.Stands.Set(id, place)
		}
	case n == 3:
		place.Seats.DeleteFrom(first * r.IntN(2))
	case n == 4 && level >= 15:
		s.Stands.Set(r.IntN(4), place)
		s.Boxes = append(s.Boxes[:min(len(s.Boxes), 2)], place)
	case n == 5 && len(s.Boxes) > 0:
		s.Boxes[r.IntN(len(s.Boxes))].Seats.Set(first, id)
	default:
		return s.League.step(r, level)
	}
	return 0, nil
}

// runReplicas applies random writes to three replicas. The second restarts, and the third takes
// snapshots in the background. It returns a checksum of the responses and states.
func runReplicas[S any](t *testing.T, level int, leagueOf func(*S) *league,
	step func(*S, *rand.Rand, int) (int, error), rules ...statemachine.On[*S]) string {
	payments := 0
	write := statemachine.Write("write", func(s *S, _ statemachine.Meta, seed uint64) (int, error) {
		r, paid := rand.New(rand.NewPCG(seed, 1)), 0
		for range 1 + r.IntN(6) {
			n, err := step(s, r, level)
			if paid += n; err != nil && len(rules) > 0 {
				return 0, err
			}
		}
		payments += paid
		return paid, nil
	})
	byEmail := statemachine.Index("email",
		func(s *S) *statemachine.Table[int, *player] { return &leagueOf(s).Players },
		func(p *player) statemachine.Key { return statemachine.NewKey(p.Email) }).Unique()

	var replicas [3]statemachine.Machine
	for i := range replicas {
		m, err := statemachine.NewMachine(func() *S { return new(S) }, append(rules, write, byEmail)...)
		if err != nil {
			t.Fatal(err)
		}
		typed.SetFormat(m, level)
		replicas[i] = m
	}

	sum, restarts := sha256.New(), rand.New(rand.NewPCG(2, 2))
	var previous bytes.Buffer
	for seed := range uint64(400) {
		request, _ := write.With(seed)
		meta := statemachine.Meta{Index: seed + 1, Time: time.Unix(1, 0), Version: 1}
		finish := contract.FreezeOf(replicas[2])

		var outputs [3]bytes.Buffer
		for i, m := range replicas {
			response, err := m.Apply(meta, request.Command)
			if err := errors.Join(err, m.Snapshot(&outputs[i])); err != nil {
				t.Fatalf("level %d, write %d: %v", level, seed, err)
			}
			sum.Write(response)
			if !bytes.Equal(outputs[i].Bytes(), outputs[0].Bytes()) {
				t.Fatalf("level %d, write %d: replica %d has diverged", level, seed, i)
			}
		}

		var view bytes.Buffer
		if err := finish(&view); err != nil || seed > 0 && !bytes.Equal(view.Bytes(), previous.Bytes()) {
			t.Fatalf("level %d: write %d has changed a running snapshot; error: %v", level, seed, err)
		}
		previous = outputs[0]

		state := bytes.NewReader(previous.Bytes())
		if _, err := typed.ReadStateHeader(state); err != nil {
			t.Fatal(err)
		}
		sum.Write(value.AppendWithoutNotes(nil, previous.Bytes()[previous.Len()-state.Len():]))
		if restarts.IntN(3) == 0 {
			if err := replicas[1].Restore(&outputs[1]); err != nil {
				t.Fatal(err)
			}
		}

		if level >= 15 {
			checkLeague(t, replicas[0], leagueOf, payments/len(replicas))
		}
	}
	return fmt.Sprintf("%x", sum.Sum(nil)[:8])
}

// checkLeague fails if a payment is lost, or if a row does not match its index entry.
func checkLeague[S any](t *testing.T, m statemachine.Machine, leagueOf func(*S) *league, payments int) {
	paid := 0
	for _, team := range leagueOf(m.(typed.StateHolder).State().(*S)).Squads.Scan() {
		paid += team.Paid
	}
	if err := m.(interface{ VerifyIndexes() error }).VerifyIndexes(); err != nil || paid != payments {
		t.Fatalf("the squads have paid %d times, want %d; error: %v", paid, payments, err)
	}
}

// The checksums at level 14 are those that release 0.14 computes.
func TestReplicasAgreeOnRandomWrites(t *testing.T) {
	t.Parallel()
	for level := 14; level <= contract.NewestFormat; level++ {
		got := []string{
			runReplicas(t, level, func(s *stadium) *league { return &s.League }, (*stadium).step),
			runReplicas(t, level, func(s *league) *league { return s }, (*league).step, statemachine.Atomic[*league]()),
		}
		if want := []string{"518c894de8d3c2ae", "4f1c7705f9bf4dae"}; level == 14 && !slices.Equal(got, want) {
			t.Errorf("the checksums at level 14 are %q, want %q", got, want)
		}
	}
}
