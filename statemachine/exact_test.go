package statemachine_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/statemachine"
)

type graphNode struct {
	Count  int
	Due    time.Time
	Totals map[int]int
	Next   *graphNode
	Filler []byte // makes a snapshot consist of several batches
}

// graph has shared pointers, shared Go maps and zones in every kind of field.
type graph struct {
	First   *graphNode
	Outside map[int]*graphNode
	A, B    statemachine.Map[int, *graphNode]
	Values  statemachine.Map[int, graphNode]
	Dates   statemachine.Map[int, time.Time]
	Totals  map[int]int
	List    []*graphNode
}

var graphZones = func() []*time.Location {
	zones := []*time.Location{time.FixedZone("Europe/Berlin", 3600), time.FixedZone("", -5400)}
	for _, name := range []string{"UTC", "Europe/Berlin", "Asia/Tokyo", "Etc/GMT-9", "CET", "America/New_York"} {
		zone, err := time.LoadLocation(name)
		if err != nil {
			panic(err)
		}
		zones = append(zones, zone)
	}
	return zones
}()

// step makes a random change, and describes a node.
func (s *graph) step(_ statemachine.Meta, seed uint64) (string, error) {
	r := rand.New(rand.NewPCG(seed, 1))
	key := r.IntN(30)
	n := []*graphNode{s.Outside[r.IntN(30)], s.A.At(r.IntN(30)), s.B.At(r.IntN(30)), s.First, s.List[key%4], nil}[r.IntN(6)]
	if n == nil {
		due := time.Unix(1e9+r.Int64N(1e9), 0).In(graphZones[r.IntN(len(graphZones))])
		n = &graphNode{Due: due, Totals: map[int]int{}, Filler: make([]byte, r.IntN(16<<10))}
	}

	switch r.IntN(14) {
	case 0:
		s.Outside[key] = n
	case 1:
		s.A.Set(key, n)
	case 2:
		s.B.Set(key, n)
	case 3:
		s.Values.Set(key, *n)
	case 4:
		s.First, s.List[key%4] = n, s.First
	case 5:
		s.A.Delete(key)
	case 6:
		s.B.Set(key, &graphNode{Totals: n.Totals, Next: n})
	case 7:
		if v, ok := s.Values.Get(key); ok {
			v.Totals[key%3]++
		}
	case 8:
		s.Totals = n.Totals
	case 9:
		s.Totals[key%3]++
		s.Dates.Set(key, n.Due)
	default:
		n.Count++
		n.Totals[key%3]++
		n.Due = s.Dates.At(key).AddDate(0, 5, 0)
	}

	text := fmt.Sprint(n.Count, n.Totals, n.Due, n.Due.Location(), n == s.First)
	if n.Next != nil {
		text += fmt.Sprint(n.Next.Count)
	}
	return text, nil
}

var graphStep = statemachine.Write("step", (*graph).step)

func newGraphMachine(t *testing.T) statemachine.Machine {
	m, err := statemachine.NewMachine(func() *graph {
		return &graph{Outside: map[int]*graphNode{}, Totals: map[int]int{}, List: make([]*graphNode, 4)}
	}, graphStep)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// applySteps applies the steps with the seeds from first to last, exclusive, and returns their responses.
func applySteps(t *testing.T, m statemachine.Machine, first, last uint64) (responses []byte) {
	for seed := first; seed < last; seed++ {
		request, _ := graphStep.With(seed)
		response, err := m.Apply(statemachine.Meta{Index: seed + 1, Version: 1}, request.Command)
		if err != nil {
			t.Fatal(err)
		}
		responses = append(responses, response...)
	}
	return responses
}

// interruptedBuffer calls a function before each write.
type interruptedBuffer struct {
	bytes.Buffer
	interrupt func()
}

func (b *interruptedBuffer) Write(p []byte) (int, error) {
	b.interrupt()
	return b.Buffer.Write(p)
}

// One replica restarts again and again from its own background snapshots, during which it applies commands.
func TestRestartedReplicaRespondsLikeARunningOne(t *testing.T) {
	const steps = 15
	for run := range uint64(6) {
		running, restarted, next := newGraphMachine(t), newGraphMachine(t), run<<32
		advance := func(count uint64) []byte {
			want, got := applySteps(t, running, next, next+count), applySteps(t, restarted, next, next+count)
			if !bytes.Equal(got, want) {
				t.Fatalf("run %d, from step %d: got %q, want %q", run, uint32(next), got, want)
			}
			next += count
			return want
		}

		for range 6 {
			advance(100)
			var blocking bytes.Buffer
			if err := running.Snapshot(&blocking); err != nil {
				t.Fatal(err)
			}

			write, from := restarted.(statemachine.Freezer).Freeze(), next
			var responses []byte
			background := interruptedBuffer{interrupt: func() {
				responses = append(responses, advance(steps)...)
				if next == from+2*steps {
					runtime.GC() // frees targets, so that later ones get their addresses
				}
			}}
			if err := write(&background); err != nil || !bytes.Equal(background.Bytes(), blocking.Bytes()) {
				t.Fatalf("run %d: the background snapshot differs from a blocking one (%v)", run, err)
			}

			if err := restarted.Restore(&background); err != nil {
				t.Fatal(err)
			}
			if got := applySteps(t, restarted, from, next); !bytes.Equal(got, responses) {
				t.Fatalf("run %d: the replay returned %q, want %q", run, got, responses)
			}
		}
		advance(200)
	}
}

// The activation of a level must not reach a snapshot whose preamble has the previous one.
func TestViewKeepsItsFormatLevel(t *testing.T) {
	m := newGraphMachine(t)
	typed.SetFormat(m, 6)
	applySteps(t, m, 0, 200)
	var want, got, exact bytes.Buffer
	errBefore, write := m.Snapshot(&want), m.(statemachine.Freezer).Freeze()

	typed.SetFormat(m, contract.ExactFormat)
	if err := m.Snapshot(&exact); errBefore != nil || err != nil || exact.Len() <= want.Len() {
		t.Fatalf("the snapshots have %d and %d bytes (%v, %v)", want.Len(), exact.Len(), errBefore, err)
	}
	applySteps(t, m, 200, 300)
	if err := write(&got); err != nil || !bytes.Equal(got.Bytes(), want.Bytes()) {
		t.Errorf("the view has changed (%v)", err)
	}
}
