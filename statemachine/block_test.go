package statemachine_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/typed/txn"
	"github.com/connectraft/connect/statemachine"
)

// purse counts coins, and tells versions if it is a versioned one.
type purse struct{ Coins map[string]int }

func (p *purse) add(_ statemachine.Meta, name string) (int, error) {
	p.Coins[name]++
	return p.Coins[name], nil
}

func (p *purse) count(name string) (int, error) {
	if name == "" {
		panic("as asked")
	}
	return p.Coins[name], nil
}

type versionedPurse struct{ Purse purse }

func newVersionedPurse() *versionedPurse { return &versionedPurse{purse{map[string]int{}}} }

func (p *versionedPurse) add(m statemachine.Meta, name string) (int, error) {
	return p.Purse.add(m, name)
}
func (p *versionedPurse) count(name string) (int, error) { return p.Purse.count(name) }

func (p *versionedPurse) Version(key string) uint64 { return uint64(p.Purse.Coins[key]) }

var (
	addCoin   = statemachine.Write("add", (*purse).add)
	coins     = statemachine.Read("count", (*purse).count)
	addCoinTo = statemachine.Write("add", (*versionedPurse).add)
	coinsIn   = statemachine.Read("count", (*versionedPurse).count)
)

func part(t *testing.T, request statemachine.Request, err error) txn.Part {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	return txn.Part{IsRead: request.IsRead, Command: request.Command}
}

func TestBlocks(t *testing.T) {
	versioned, err := statemachine.NewMachine(newVersionedPurse, addCoinTo, coinsIn)
	plain, plainErr := statemachine.NewMachine(func() *purse { return &purse{map[string]int{}} }, addCoin, coins)
	if err := errors.Join(err, plainErr); err != nil {
		t.Fatal(err)
	}
	request, err := addCoin.With("a")
	one := part(t, request, err)
	request, err = coins.With("a")
	ask := part(t, request, err)
	request, err = coins.With("")
	bad := part(t, request, err)
	for _, test := range []struct {
		name    string
		machine statemachine.Machine
		guard   txn.Guard
		index   uint64
		want    []txn.Outcome // nil = it is not carried out
	}{
		{"no guard", plain, txn.Guard{}, 7, []txn.Outcome{txn.Written, txn.Read, txn.Panicked, txn.Written}},
		{"in the same entry", plain, txn.Guard{After: 6}, 7, nil},
		{"in the next entry", plain, txn.Guard{After: 7}, 8, []txn.Outcome{txn.Written}},
		{"an entry in between", plain, txn.Guard{After: 8}, 10, nil},
		{"no versions", plain, txn.Guard{Keys: []txn.Key{{Name: "a", Version: 3}}}, 11, nil},
		{"the version", versioned, txn.Guard{Keys: []txn.Key{{Name: "a"}, {Name: "b"}}}, 11,
			[]txn.Outcome{txn.Written}},
		{"another version", versioned, txn.Guard{Keys: []txn.Key{{Name: "b"}, {Name: "a"}}}, 12, nil},
	} {
		b := txn.Txn{Guard: test.guard, Parts: []txn.Part{one}}
		if len(test.want) > 1 {
			b.Parts = append(b.Parts, ask, bad, one)
		}
		encoded, err := test.machine.Apply(statemachine.Meta{Index: test.index}, b.Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		answers, ok, err := txn.ParseResponses(encoded)
		var got []txn.Outcome
		for _, a := range answers {
			got = append(got, a.Outcome)
		}
		if err != nil || ok != (test.want != nil) || !slices.Equal(got, test.want) {
			t.Errorf("%s: %v, %v, %v; want %v", test.name, got, ok, err, test.want)
		}
	}
}

// TestReplicasAgreeOnGuards has a machine apply entries with one command or several, among them blocks that depend on
// the entry before. Others begin with a snapshot of it on the way, and have to give the same answers from there on.
func TestReplicasAgreeOnGuards(t *testing.T) {
	newMachine := func() statemachine.Machine {
		m, err := statemachine.NewMachine(func() *purse { return &purse{map[string]int{}} }, addCoin, coins)
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	request, err := addCoin.With("a")
	one := part(t, request, err)
	random := rand.New(rand.NewPCG(7, 8))
	replicas := []statemachine.Machine{newMachine()}
	applied, refused := 0, 0
	for index := uint64(2); index < 500; index++ {
		for range 1 + random.IntN(3) {
			command := one.Command
			if random.IntN(2) == 0 {
				b := txn.Txn{Guard: txn.Guard{After: index - 1 - uint64(random.IntN(2))}, Parts: []txn.Part{one}}
				command = b.Append(nil)
			}
			var answers [][]byte
			for _, m := range replicas {
				answer, err := m.Apply(statemachine.Meta{Index: index}, command)
				if err != nil {
					t.Fatal(err)
				}
				answers = append(answers, answer)
			}
			if different := slices.CompactFunc(answers, bytes.Equal); len(different) > 1 {
				t.Fatalf("at index %d the replicas answer %q", index, different)
			}
			if _, ok, err := txn.ParseResponses(answers[0]); err == nil && ok {
				applied++
			} else if err == nil {
				refused++
			}
		}
		if random.IntN(50) == 0 {
			var snapshot bytes.Buffer
			next := newMachine()
			if err := errors.Join(replicas[0].Snapshot(&snapshot), next.Restore(&snapshot)); err != nil {
				t.Fatal(err)
			}
			replicas = append(replicas, next)
		}
	}
	if len(replicas) < 5 || applied < 50 || refused < 50 {
		t.Errorf("%d replicas, %d blocks applied and %d refused: the test shows nothing", len(replicas), applied, refused)
	}
}

// TestReadsOfABlockAreBounded has a block with many large answers. What has no room is not even asked for, and the
// writes are carried out all the same.
func TestReadsOfABlockAreBounded(t *testing.T) {
	statemachine.SetBlockReadTime(t, time.Hour)
	asked := 0
	large := statemachine.Read("large", func(*purse, struct{}) (string, error) {
		asked++
		return strings.Repeat("x", 20<<20), nil
	})
	m, err := statemachine.NewMachine(func() *purse { return &purse{map[string]int{}} }, addCoin, large)
	if err != nil {
		t.Fatal(err)
	}
	request, err := addCoin.With("a")
	one := part(t, request, err)
	request, err = large.With(struct{}{})
	ask := part(t, request, err)
	b := txn.Txn{Parts: []txn.Part{ask, ask, ask, ask, ask, one}}
	encoded, err := m.Apply(statemachine.Meta{Index: 2}, b.Append(nil))
	if err != nil {
		t.Fatal(err)
	}
	answers, _, err := txn.ParseResponses(encoded)
	if err != nil || len(answers) != 6 || answers[0].Outcome != txn.Read || answers[4].Outcome != txn.TooLarge ||
		answers[5].Outcome != txn.Written || asked != 3 {
		t.Errorf("%d answers, %v; %d reads were carried out, want 3", len(answers), err, asked)
	}
}
