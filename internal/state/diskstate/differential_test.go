package diskstate_test

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"iter"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/state/diskstate"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/test/fulltest"
	sm "github.com/connectraft/connect/statemachine"
)

// mixed has a field for each way in which a state can use Maps.
type mixed struct {
	Fired   []int
	Names   sm.Map[string, int]
	Numbers [2]sm.Map[int64, int]
	Nested  struct {
		Items  sm.Map[uint8, *item]
		Scores sm.Map[score, []int]
	}
	Archive  sm.Map[int, sm.Map[int64, int]]
	Previous []sm.Map[int64, int]
	Timers   sm.Timers[int]
	Mail     sm.Outbox[[]int]
}

type item struct {
	Count int
	Inner sm.Map[int, bool]
}

// score is a key whose encoding sorts differently from its values.
type score float64

func (s score) MarshalText() ([]byte, error) { return fmt.Append(nil, float64(s)), nil }
func (s *score) UnmarshalText(text []byte) (err error) {
	*(*float64)(s), err = strconv.ParseFloat(string(text), 64)
	return err
}

func newMixed() *mixed {
	s := new(mixed)
	s.Names.Set("a", 1)
	return s
}

// names returns the generator of string keys for the seed of a command. Long keys are slow, so only two runs use them.
func names(seed uint64) func(*rand.Rand) string {
	return func(r *rand.Rand) (name string) {
		if seed>>32%6 == 0 && r.IntN(6) == 0 { // around the limits of this package and of bbolt
			name = strings.Repeat("a", []int{16<<10 - 2, 16<<10 - 1, 33 << 10}[r.IntN(3)])
		}
		for range r.IntN(3) {
			name += []string{"\x00", "a", "b", "\xff"}[r.IntN(4)]
		}
		return name
	}
}

func drawNumber(r *rand.Rand) int64 {
	if r.IntN(20) == 0 {
		return []int64{math.MinInt64, math.MaxInt64}[r.IntN(2)]
	}
	return r.Int64N(600) - 300
}

// access runs a random operation on a Map, and returns a checksum of everything that it has seen.
func access[K string | int64](r *rand.Rand, m *sm.Map[K, int], draw func(*rand.Rand) K, isWrite bool) int {
	seen := crc32.NewIEEE()
	change := func(key K) {
		if r.IntN(3) == 0 {
			m.Delete(key)
		} else {
			m.Set(key, r.IntN(1000))
		}
	}
	for isWrite && r.IntN(6) > 0 {
		change(draw(r))
	}
	a, b, mode := draw(r), draw(r), r.IntN(6)
	for key, n := range []iter.Seq2[K, int]{m.All(), m.Backward(), m.From(a), m.Range(a, b), m.RangeBackward(a, b)}[r.IntN(5)] {
		_, _ = fmt.Fprint(seen, key, n)
		if isWrite && mode == 0 {
			m.Delete(key)
		} else if isWrite && mode == 1 {
			change(draw(r))
		}
		if r.IntN(8) == 0 {
			break
		}
	}
	n, ok := m.Get(a)
	_, _ = fmt.Fprint(seen, n, ok, m.Len())
	return int(seen.Sum32())
}

func (s *mixed) modifyInPlace(r *rand.Rand) (seen int) {
	items, key := &s.Nested.Items, uint8(r.IntN(6))
	var got [2]*item
	var readers sync.WaitGroup
	for i := range got {
		readers.Go(func() { got[i] = items.At(key) })
	}
	readers.Wait()
	if got[0] == nil {
		got[0] = new(item)
		items.Set(key, got[0])
	}
	items.Delete(uint8(r.IntN(20)))
	for _, each := range items.From(uint8(r.IntN(6))) {
		each.Inner.Set(r.IntN(4), true)
		seen += each.Count + each.Inner.Len()
	}
	got[0].Count++
	if got[1] != nil {
		got[1].Count *= 3
	}
	s.Nested.Scores.Set(score(r.IntN(30)-15)/2, []int{seen})
	for _, list := range s.Nested.Scores.From(score(r.IntN(20) - 10)) {
		list[0]++
		seen = 31*seen + list[0]
	}
	return seen
}

func (s *mixed) assign(r *rand.Rand) {
	var empty sm.Map[int64, int]
	switch n := &s.Numbers; r.IntN(12) {
	case 0:
		n[0] = empty
	case 1:
		s.Archive.Set(0, n[0])
		n[0] = empty
	case 2:
		n[0] = s.Archive.At(0)
		s.Archive.Delete(0)
	case 3:
		s.Previous, n[0] = append(s.Previous, n[0]), empty
	case 4:
		if len(s.Previous) > 0 {
			n[0], s.Previous = s.Previous[0], s.Previous[1:]
		}
	case 5:
		s.Timers = sm.Timers[int]{}
	default:
		n[0], n[1] = n[1], n[0]
	}
}

var (
	mixedWrite = sm.Write("write", func(s *mixed, meta sm.Meta, seed uint64) (seen []int, _ error) {
		r := rand.New(rand.NewPCG(seed, 0))
		for range 1 + r.IntN(4) {
			switch r.IntN(12) {
			case 0:
				s.assign(r)
			case 1:
				seen = append(seen, s.modifyInPlace(r))
			case 2:
				s.Timers.Set(r.IntN(20), meta.Time.Add(time.Duration(r.IntN(40))*time.Second))
			case 3:
				s.Mail.DeleteFunc(func(string, []int) bool { return r.IntN(4) == 0 })
			case 4, 5:
				seen = append(seen, access(r, &s.Names, names(seed), true))
			default:
				seen = append(seen, access(r, &s.Numbers[r.IntN(2)], drawNumber, true))
			}
		}
		return seen, nil
	})
	mixedRead = sm.Read("read", func(s *mixed, seed uint64) ([]int, error) {
		r := rand.New(rand.NewPCG(seed, 1))
		return []int{access(r, &s.Names, names(seed), false), access(r, &s.Numbers[0], drawNumber, false), s.Timers.Len()}, nil
	})
	mixedTimer = sm.Timer("timer", func(s *mixed) *sm.Timers[int] { return &s.Timers }, func(s *mixed, meta sm.Meta, key int) {
		s.Fired = append(s.Fired, key)
		s.Mail.Add(meta, []int{key})
	})
	mixedEffect = sm.Effect("mail", func(s *mixed) *sm.Outbox[[]int] { return &s.Mail }, func(*mixed, sm.Meta, []int, bool, error) {})
)

// step applies command i of a seed, and returns everything that a server can observe afterwards.
func step(m sm.Machine, seed, i uint64) string {
	command := must(mixedWrite.With(seed<<32 | i)).Command
	switch i % 100 {
	case 50:
		command = typed.SuspendingTick()
	case 70:
		command = typed.Tick()
	}
	written := must(m.Apply(sm.Meta{Index: i + 1, Time: time.Unix(int64(i+1), 0), Version: 1}, command))
	read := must(m.Query(must(mixedRead.With(seed<<32 | i)).Command))
	inner := typed.As[interface {
		State() any
		NextWake() time.Time
		TimerStatus() (int, bool)
	}](m)
	pending, isSuspended := inner.TimerStatus()
	return fmt.Sprint(written, read, inner.NextWake(), pending, isSuspended, typed.DeclarationOf(mixedEffect).Effect.Backlog(inner.State()))
}

func TestDiskMatchesMemory(t *testing.T) {
	newMachine := func() sm.Machine {
		return must(sm.NewMachine(newMixed, mixedWrite, mixedRead, mixedTimer, mixedEffect))
	}
	for seed := range fulltest.Count[uint64](2, 12) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			r, dir := rand.New(rand.NewPCG(seed, 2)), t.TempDir()
			memory, disk := newMachine(), open(t, newMachine(), dir, diskstate.Options{})
			var want []string
			var applied, committed uint64
			write := func() {}        // writes the last background commit
			verifyFrozen := func() {} // reads an earlier commit, once
			defer func() { verifyFrozen() }()
			for i := range fulltest.Count[uint64](150, 600) {
				want = append(want, step(memory, seed, i))
				for ; applied <= i; applied++ {
					if got := step(disk, seed, applied); got != want[applied] {
						t.Fatalf("command %d: got %s, want %s", applied, got, want[applied])
					}
				}
				switch r.IntN(16) {
				case 0:
					write()
				case 1:
					go write()
				case 2:
					must(disk.FinishCommit())
				}
				if r.Uint64N(4+4*seed) > 0 {
					continue
				}
				wantSameSample(t, disk, memory)
				snapshot := written(t, memory.Snapshot)
				if !bytes.Equal(written(t, disk.Snapshot), snapshot) {
					t.Fatalf("the snapshots differ after command %d", i)
				}
				event := r.IntN(12)
				if event <= 3 {
					verifyFrozen()
				}
				if event < 2 {
					check(t, disk.Close())
					disk, applied = open(t, newMachine(), dir, diskstate.Options{}), committed
					continue
				}
				if event == 2 {
					check(t, disk.Restore(shortReader{bytes.NewReader(snapshot), r}))
				}
				records := []sm.Record{{Key: []byte{byte(i % 3)}, Value: fmt.Append(nil, i)}, {Key: []byte{byte(i%3 + 1)}}}
				if event >= 6 && committed > 0 {
					write, committed = must(disk.StartCommit(records)), applied
					continue
				}
				check(t, disk.Commit(records))
				committed = applied
				if !bytes.Equal(written(t, disk.Freeze()), snapshot) {
					t.Fatalf("the commit after command %d differs from the snapshot", i)
				}
				if event <= 3 {
					frozen := disk.Freeze()
					verifyFrozen = sync.OnceFunc(func() {
						if !bytes.Equal(written(t, frozen), snapshot) {
							t.Errorf("later commits have changed the state that was frozen after command %d", i)
						}
					})
				}
			}
		})
	}
}

// shortReader makes a restore spill at random positions.
type shortReader struct {
	from   *bytes.Reader
	random *rand.Rand
}

func (r shortReader) Read(p []byte) (int, error) {
	return r.from.Read(p[:min(len(p), 1+r.random.IntN(60))])
}
