package smtest

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/statemachine"
)

// Draw returns a random command, usually from the With method of a declared command. A draw that returns an error is
// skipped. All randomness has to come from r.
type Draw func(r *rand.Rand) (statemachine.Request, error)

const (
	checkSeeds    = 20
	checkCommands = 400 // for each seed
)

// seedVariable is the environment variable that selects a single seed.
const seedVariable = "CONNECT_SEED"

// seeds returns the first seeds, or the one that the environment names.
func seeds(t testing.TB, count int) (list []uint64) {
	t.Helper()
	if given := os.Getenv(seedVariable); given != "" {
		seed, err := strconv.ParseUint(given, 10, 64)
		if err != nil {
			t.Fatalf("smtest: %s=%q: want a number", seedVariable, given)
		}
		return []uint64{seed}
	}
	for seed := range uint64(count) {
		list = append(list, seed+1)
	}
	return list
}

// Check applies random typed commands to copies of a state, and fails the test if
//
//   - two copies answer the same commands differently: the commands depend on something nondeterministic, such as
//     time.Now, a random source or the order of a map;
//   - a copy answers differently after a snapshot was restored over its state: the snapshot omits something, or Restore
//     keeps something old;
//   - reads change the state, or are unsafe to run concurrently (run the test with -race to find all such cases);
//   - a typed read changes its answer without a write, which its subscribers would miss: it depends on a clock, a random
//     number or the order of a map. [statemachine.Command.Volatile] exempts a read.
//
// To find a clock, Check repeats typed reads on the virtual clock of testing/synctest, at times before and after
// [statemachine.Meta.Time]. It cannot do so in a benchmark, or in a test that already runs on that clock.
func Check[S any](t testing.TB, newState func() S, draw Draw) {
	t.Helper()
	CheckMachine(t, func(requests []statemachine.Request) (statemachine.Machine, error) {
		commands, err := commandsOf[S](requests)
		if err != nil {
			return nil, err
		}
		return statemachine.NewMachine(newState, commands...)
	}, draw)
}

// commandsOf returns the distinct commands that made the requests.
func commandsOf[S any](requests []statemachine.Request) (commands []statemachine.On[S], err error) {
	known := map[string]bool{}
	for _, r := range requests {
		d := r.Declaration()
		if d == nil || known[d.Name] {
			continue
		}
		command, ok := d.Source.(statemachine.On[S])
		if !ok {
			return nil, fmt.Errorf("command %s is of another state: %T", d.Name, d.Source)
		}
		known[d.Name] = true
		commands = append(commands, command)
	}
	return commands, nil
}

// CheckMachine is [Check] for any state machine; newMachine returns a machine in its initial state, and is told the
// requests that the machine will receive.
func CheckMachine(t testing.TB, newMachine func([]statemachine.Request) (statemachine.Machine, error), draw Draw) {
	t.Helper()
	for _, seed := range seeds(t, checkSeeds) {
		c := newCheck(seed, newMachine, draw)
		if err := c.run(t); err != nil {
			fail(t, seed, err)
			return
		}
	}
}

func fail(t testing.TB, seed uint64, err error) {
	t.Helper()
	t.Errorf("%v\nseed %d repeats it: %s=%d go test -run '^%s$'", err, seed, seedVariable, seed, t.Name())
}

// check is the run of one seed.
type check struct {
	newMachine func([]statemachine.Request) (statemachine.Machine, error)
	random     *rand.Rand
	requests   []statemachine.Request
	times      []time.Time
}

func newCheck(seed uint64, newMachine func([]statemachine.Request) (statemachine.Machine, error), draw Draw) *check {
	c := &check{newMachine: newMachine, random: rand.New(rand.NewPCG(seed, 0))}
	c.draw(draw)
	return c
}

func (c *check) draw(draw Draw) {
	at := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for range checkCommands {
		r, err := draw(c.random)
		if err != nil {
			continue
		}
		at = at.Add(time.Duration(c.random.ExpFloat64() * float64(time.Second)))
		c.requests, c.times = append(c.requests, r), append(c.times, at)
	}
}

func (c *check) run(t testing.TB) error {
	if len(c.requests) == 0 {
		return fmt.Errorf("smtest: none of %d commands that were drawn is valid", checkCommands)
	}
	first, err := c.copyOf("the first copy")
	if err != nil {
		return err
	}
	if err := first.apply(len(c.requests), nil); err != nil {
		return err
	}
	if err := c.checkReads(t, c.inMemory); err != nil {
		return err
	}
	return blameRead(t, c.inMemory, c.compareCopies(first))
}

func (c *check) compareCopies(first *replica) error {
	if err := c.repeat(first); err != nil {
		return err
	}
	if err := c.restore(first); err != nil {
		return err
	}
	return c.read(first)
}

// repeat applies the same commands to other copies.
func (c *check) repeat(first *replica) error {
	for range 3 {
		again, err := c.copyOf("another copy, which got the same commands,")
		if err != nil {
			return err
		}
		if err := again.apply(len(c.requests), first); err != nil {
			return err
		}
		if err := again.compare(first); err != nil {
			return err
		}
	}
	return nil
}

// restore restores the snapshot of one copy over the used state of another, and applies the remaining commands.
func (c *check) restore(first *replica) error {
	at := 1 + c.random.IntN(len(c.requests))
	source, err := c.copyOf("the copy that writes a snapshot")
	if err != nil {
		return err
	}
	if err := source.apply(at, first); err != nil {
		return err
	}
	restored, err := c.copyOf("a copy that has read a snapshot")
	if err != nil {
		return err
	}
	if err := restored.apply(1+c.random.IntN(len(c.requests)), first); err != nil {
		return err
	}
	var snapshot bytes.Buffer
	write := statemachine.FreezeOf(source.machine)
	if write == nil {
		write = source.machine.Snapshot
	} else if err := source.apply(len(c.requests), first); err != nil { // while the state is frozen
		return err
	}
	if err := write(&snapshot); err != nil {
		return fmt.Errorf("smtest: Snapshot after %d commands: %w", at, err)
	}
	if err := restored.machine.Restore(&snapshot); err != nil {
		return fmt.Errorf("smtest: Restore of what Snapshot wrote after %d commands: %w", at, err)
	}
	restored.applied = at
	restored.name += fmt.Sprintf(" of command %d", at)
	if err := restored.apply(len(c.requests), first); err != nil {
		return err
	}
	return restored.compare(first)
}

// read answers reads between the commands, several at a time.
func (c *check) read(first *replica) error {
	reader, err := c.copyOf("a copy that answers reads meanwhile")
	if err != nil {
		return err
	}
	for reader.applied < len(c.requests) {
		if err := reader.apply(min(len(c.requests), reader.applied+20), first); err != nil {
			return err
		}
		var reads sync.WaitGroup
		for range 4 {
			reads.Go(func() {
				for _, r := range c.requests {
					if r.IsRead {
						_, _ = reader.machine.Query(r.Command) // apply compares the answers, without concurrency
					}
				}
			})
		}
		reads.Wait()
	}
	return reader.compare(first)
}

// replica is a copy of the state machine.
type replica struct {
	*check
	name    string
	machine statemachine.Machine
	applied int
	answers [][]byte // by request
}

func (c *check) copyOf(name string) (*replica, error) {
	m, err := c.newMachine(c.requests)
	if err != nil {
		return nil, err
	}
	return &replica{check: c, name: name, machine: m, answers: make([][]byte, len(c.requests))}, nil
}

// apply executes the requests before index until, and compares the answers with those of like, unless like is nil.
func (r *replica) apply(until int, like *replica) error {
	for ; r.applied < until; r.applied++ {
		i := r.applied
		answer, err := r.carryOut(i)
		if err != nil {
			return r.stopped(i, err)
		}
		r.answers[i] = answer
		if like != nil && !isVolatile(r.requests[i]) && !bytes.Equal(answer, like.answers[i]) {
			return fmt.Errorf("%s answers command %d, %s, with %s, and %s with %s", r.name, i+1, describe(r.requests[i]),
				describeAnswer(r.requests[i], answer), like.name, describeAnswer(r.requests[i], like.answers[i]))
		}
	}
	return nil
}

func (r *replica) stopped(i int, err error) error {
	return fmt.Errorf("%s stops at command %d, %s: %w", r.name, i+1, describe(r.requests[i]), err)
}

func (r *replica) carryOut(i int) ([]byte, error) {
	if r.requests[i].IsRead {
		return r.machine.Query(r.requests[i].Command)
	}
	return r.machine.Apply(statemachine.Meta{Index: uint64(i + 1), Time: r.times[i]}, r.requests[i].Command)
}

// compare compares the snapshots of two copies.
func (r *replica) compare(like *replica) error {
	got, err := r.write()
	if err != nil {
		return err
	}
	if differs, err := like.differsFrom(got); err != nil || !differs {
		return err
	}
	return fmt.Errorf("%s has another state in the end than %s, although it has answered the same", r.name, like.name)
}

// differsFrom compares the state with a snapshot. A difference counts only if the state always writes the same bytes.
func (r *replica) differsFrom(snapshot []byte) (bool, error) {
	own, err := r.write()
	if err != nil || bytes.Equal(own, snapshot) {
		return false, err
	}
	for range orders {
		if again, err := r.write(); err != nil || !bytes.Equal(again, own) {
			return false, err
		}
	}
	return true, nil
}

// orders is how often a state is written to see whether it always writes the same. A Go map with two keys has two orders,
// and takes one of them seven times in eight.
const orders = 200

func (r *replica) write() ([]byte, error) {
	var snapshot bytes.Buffer
	if err := r.machine.Snapshot(&snapshot); err != nil {
		return nil, fmt.Errorf("smtest: Snapshot of %s: %w", r.name, err)
	}
	return snapshot.Bytes(), nil
}

// describe shows a request as a person would write it.
func describe(r statemachine.Request) string {
	if d := r.Declaration(); d != nil {
		return d.Describe(r.Command)
	}
	return fmt.Sprintf("%.100q", r.Command)
}

func describeAnswer(r statemachine.Request, answer []byte) string {
	if d := r.Declaration(); d != nil {
		return d.DescribeAnswer(answer)
	}
	return fmt.Sprintf("%.100q", answer)
}
