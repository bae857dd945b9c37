package diskstate_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/big"
	"math/rand/v2"
	"net/netip"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/state/diskstate"
	"github.com/connectraft/connect/internal/state/footprint"
	"github.com/connectraft/connect/internal/state/txn"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/test/fulltest"
	sm "github.com/connectraft/connect/statemachine"
)

var errRejected = errors.New("rejected")

type row struct {
	List    []int
	Tags    map[int][]int
	Amount  big.Int
	Address netip.Addr
	Next    *row
}

func (w *row) change(r *rand.Rand) {
	switch n := r.IntN(100); r.IntN(8) {
	case 0:
		w.List = append(w.List, n)
	case 1:
		slices.Reverse(w.List)
	case 2:
		w.List = slices.Delete(w.List, 0, len(w.List)/3)
	case 3:
		if w.Tags == nil {
			w.Tags = map[int][]int{}
		}
		w.Tags[n%4] = append(w.Tags[n%4], n)
		w.Tags[n%4][0]++
	case 4:
		delete(w.Tags, n%4)
	case 5:
		w.Amount.Add(&w.Amount, big.NewInt(int64(n+1)))
		w.Address = netip.AddrFrom4([4]byte{10, 0, 0, byte(n)})
	default:
		if w.Next == nil {
			w.Next = new(row)
		}
		w.Next.change(r)
	}
}

type ledger struct {
	Count    int
	Outside  []int
	Numbers  [2]sm.Map[int64, int]
	Pointers sm.Map[int, *row]
	Values   sm.Map[int, row]
	Timers   sm.Timers[int]
	Mail     sm.Outbox[[]int]
	Events   sm.Feed[[]int]
}

// change applies random operations, and returns a checksum of what they saw.
func (s *ledger) change(meta sm.Meta, seed uint64) (seen int) {
	r := rand.New(rand.NewPCG(seed, 3))
	for range 1 + r.IntN(10) {
		switch key := r.IntN(8); r.IntN(17) {
		case 0:
			s.Count = s.Count*31 + key
			s.Outside = append(s.Outside, key)
			slices.Reverse(s.Outside)
		case 1:
			seen += access(r, &s.Numbers[key%2], drawNumber, true)
		case 2:
			s.Numbers[0], s.Numbers[1] = s.Numbers[1], s.Numbers[0]
		case 3:
			copied := s.Numbers[0]
			for range 80 { // splits nodes
				copied.Set(drawNumber(r), key)
			}
			s.Numbers[0] = copied
			if key == 0 {
				s.Numbers[0] = sm.Map[int64, int]{}
			} else if key == 1 {
				_ = s.Numbers[0].UnmarshalJSON([]byte(`{"1":2}`))
			}
		case 4:
			var readers sync.WaitGroup
			for range 2 {
				readers.Go(func() { s.Pointers.At(key) })
			}
			readers.Wait()
			if s.Pointers.At(key) == nil {
				s.Pointers.Set(key, new(row))
			}
			s.Pointers.At(key).change(r)
		case 5:
			for _, w := range s.Pointers.From(key) {
				w.change(r)
			}
		case 6:
			s.Pointers.DeleteFunc(func(_ int, w *row) bool { w.change(r); return r.IntN(20) == 0 })
		case 7:
			w := s.Values.At(key)
			w.change(r)
			s.Values.Set(key, w)
		case 8:
			w := s.Values.At(key)
			w.List, s.Outside = s.Outside, w.List
			s.Values.Set(key, w)
		case 9, 10:
			s.Timers.Set(key, meta.Time.Add(time.Duration(r.IntN(4))*time.Second))
		case 11:
			s.Timers.Delete(key)
		case 12, 13:
			s.Mail.Add(meta, []int{key % 2})
		case 14:
			s.Mail.DeleteFunc(func(string, []int) bool { return r.IntN(4) == 0 })
		case 15:
			s.Events.Append(meta, fmt.Sprint(key%2), []int{key}, sm.Retention{Count: 6, Age: 9 * time.Second})
		case 16:
			s.Events.Trim(fmt.Sprint(key%2), r.Uint64N(100))
		}
	}
	return seen
}

// ledgerReplica runs either the Atomic service under test or the reference model. The model needs no rollback, because its failing
// handlers return before they change anything.
type ledgerReplica struct {
	sm.Machine
	write  *sm.Command[*ledger, uint64, int]
	effect *typed.Effect
}

// newLedgerReplica returns the model if rollbacks is not nil, and counts its failed writes there.
func newLedgerReplica(rollbacks *int) *ledgerReplica {
	write := sm.Write("write", func(s *ledger, meta sm.Meta, seed uint64) (int, error) {
		switch {
		case rand.New(rand.NewPCG(seed, 4)).IntN(2) == 0:
			return s.change(meta, seed), nil
		case rollbacks != nil:
			*rollbacks++
		default:
			s.change(meta, seed)
			if seed%10 == 0 {
				*s = ledger{}
			}
		}
		return 0, errRejected
	})
	timer := sm.Timer("timer", func(s *ledger) *sm.Timers[int] { return &s.Timers },
		func(s *ledger, m sm.Meta, key int) { s.change(m, m.Index<<8+uint64(key)) })
	effect := sm.Effect("mail", func(s *ledger) *sm.Outbox[[]int] { return &s.Mail },
		func(s *ledger, m sm.Meta, _ []int, n int, _ error) { s.change(m, m.Index<<8+uint64(n)) })
	bound := effect.Tenant(func(args []int) string { return fmt.Sprint(args[0]) }).Bind(nil)
	declared := []sm.On[*ledger]{write, timer, bound}
	if rollbacks == nil {
		declared = append(declared, sm.Atomic[*ledger]())
	}
	return &ledgerReplica{must(sm.NewMachine(func() *ledger { return new(ledger) }, declared...)), write, typed.DeclarationOf(bound).Effect}
}

func (l *ledgerReplica) draw(r *rand.Rand) []byte {
	write := func() []byte { return must(l.write.With(r.Uint64())).Command }
	items := must(l.effect.Fetch(l.Query, typed.Selection{Limit: 1}))
	switch n := r.IntN(6); {
	case n == 0:
		return (&txn.Txn{Parts: []txn.Part{{Command: write()}, {Command: write()}, {Command: write()}}}).Append(nil)
	case n == 1 && len(items) > 0:
		return must(l.effect.Result(items[0].Key, r.IntN(100), nil)).(sm.Request).Command
	}
	return write()
}

// step returns everything that a server can observe after a command.
func (l *ledgerReplica) step(t *testing.T, index uint64, command []byte) string {
	t.Helper()
	inner := typed.As[interface {
		State() any
		NextWake() time.Time
	}](l.Machine)
	s, removed := inner.State().(*ledger), []int64{}
	l.effect.Observe(s, func(id int64, _ bool) { removed = append(removed, id) })
	response := must(l.Apply(sm.Meta{Index: index, Time: time.Unix(int64(index), 0), Version: 2}, command))
	return fmt.Sprint(response, removed, inner.NextWake(), l.effect.Backlog(s), s.Mail.TenantLen("0"), string(written(t, l.Snapshot)))
}

func TestRollbackMatchesModel(t *testing.T) {
	fulltest.Only(t)
	rollbacks := 0
	for seed := range uint64(3) {
		r, dir := rand.New(rand.NewPCG(seed, 5)), t.TempDir()
		model, memory, disk := newLedgerReplica(&rollbacks), newLedgerReplica(nil), newLedgerReplica(nil)
		store := open(t, disk.Machine, dir, diskstate.Options{})
		disk.Machine = store
		var writers sync.WaitGroup
		startWriter := func() {}
		for index := uint64(1); index <= 300; index++ {
			command := model.draw(r)
			want := model.step(t, index, command)
			for name, l := range map[string]*ledgerReplica{"memory": memory, "disk": disk} {
				if l.step(t, index, command) != want {
					writers.Wait()
					t.Fatalf("seed %d, index %d: the replica in %s differs from the model", seed, index, name)
				}
			}
			switch r.IntN(40) {
			case 0, 1, 2: // a view stays open for some commands, and is then written concurrently
				startWriter()
				write, want := contract.FreezeOf(memory.Machine), written(t, model.Snapshot)
				startWriter = func() {
					writers.Go(func() {
						if b := new(bytes.Buffer); write(b) != nil || !bytes.Equal(b.Bytes(), want) {
							t.Errorf("seed %d, index %d: the background snapshot differs", seed, index)
						}
					})
				}
			case 3:
				check(t, memory.Restore(bytes.NewReader(written(t, disk.Snapshot))))
			case 4, 5:
				check(t, store.Commit([]sm.Record{{Key: []byte("at"), Value: []byte("x")}}))
			case 6:
				check(t, errors.Join(store.Commit([]sm.Record{{Key: []byte("at"), Value: []byte("x")}}), store.Close()))
				store = open(t, newLedgerReplica(nil).Machine, dir, diskstate.Options{})
				disk.Machine = store
			}
		}
		startWriter()
		writers.Wait()
	}
	if rollbacks == 0 {
		t.Error("no write has failed")
	}
}

// atomicScript returns an atomic machine, its state, and a function that runs script as a failing write at the given service version.
func atomicScript[S any]() (sm.Machine, *S, func(version int, script func() []int) []int) {
	s := new(S)
	var next func() []int
	write := sm.Write("write", func(*S, sm.Meta, bool) ([]int, error) { return next(), errRejected })
	m := must(sm.NewMachine(func() *S { return s }, write, sm.Atomic[*S]().Since(2)))
	return m, s, func(version int, script func() []int) []int {
		next = script
		result, _ := write.DecodeResponse(must(m.Apply(sm.Meta{Index: 1, Version: version}, must(write.With(true)).Command)))
		return result
	}
}

func TestRollbackStartsAtItsVersion(t *testing.T) {
	_, s, fail := atomicScript[struct{ N int }]()
	for version := 1; version <= 3; version++ {
		if fail(version, func() []int { s.N++; return nil }); s.N != 1 {
			t.Fatalf("version %d: got %d, want 1", version, s.N)
		}
	}
}

func TestRollbackRepairsAliasesAndKeepsTheResult(t *testing.T) {
	_, s, fail := atomicScript[struct{ sm.Map[int, []int] }]()
	shared := make([]int, 100)
	for i := range shared {
		s.Set(i, shared[:i+1])
	}
	result := fail(2, func() []int {
		for _, list := range s.All() {
			list[0]++
		}
		return s.At(0)
	})
	if shared[0] != 0 || result[0] != 100 {
		t.Fatalf("the state has %d and the result %d, want 0 and 100", shared[0], result[0])
	}
}

func TestRollbackDoesNotInvalidateUnrelatedWatches(t *testing.T) {
	m, s, fail := atomicScript[struct {
		N int
		sm.Map[int, int]
	}]()
	fail(2, func() []int { return nil }) // a new version invalidates all reads
	isStale := false
	typed.As[interface{ Tracker() *footprint.Tracker }](m).Tracker().Run(&footprint.Read{OnStale: func() { isStale = true }},
		func() { s.At(1) })
	if fail(2, func() []int { s.N++; s.Set(2, 2); s.Map = sm.Map[int, int]{}; return nil }); isStale {
		t.Fatal("a rollback invalidated an unrelated read")
	}
	if fail(2, func() []int { s.Set(1, 1); return nil }); !isStale {
		t.Fatal("the read missed a change after a rollback")
	}
}

type opaque struct{ Value any }

func (opaque) MarshalText() ([]byte, error) { return nil, nil }
func (*opaque) UnmarshalText([]byte) error  { return nil }

type selfFreezing struct{ N int }

func (*selfFreezing) Freeze() func(io.Writer) error { return nil }

func atomicError[S any](more ...sm.On[*S]) error {
	_, err := sm.NewMachine(func() *S { return new(S) }, append(more, sm.Atomic[*S]().Since(2))...)
	return err
}

func TestAtomicStartupErrors(t *testing.T) {
	wantError(t, atomicError[sm.Map[int, sm.Map[int, int]]](), "composite Key")
	wantError(t, atomicError[struct{ M *sm.Map[int, int] }](), "composite Key")
	wantError(t, atomicError[sm.Map[int, opaque]](), "cannot be rolled back")
	wantError(t, atomicError[sm.Map[score, int]](), "floating-point")
	wantError(t, atomicError[selfFreezing](), "Freeze")
	wantError(t, atomicError[struct{ Counts map[string]int }](), "Counts: every write would copy")
	wantError(t, atomicError(sm.Atomic[*int]()), "declared twice")
	wantError(t, atomicError(sm.Temporary[*int](sm.NewError("BUSY", ""))), "version 1 must be Atomic")
	_, err := sm.NewCommands(sm.Atomic[*int]())
	wantError(t, err, "server.Typed")
}

// A delete that exceeds the memory budget is rolled back by undoing its on-disk delete marks. Marks of earlier writes remain.
func TestLargeDeleteIsRolledBack(t *testing.T) {
	fulltest.Only(t)
	var script func(*longKeys)
	write := sm.Write("write", func(s *longKeys, _ sm.Meta, fails bool) (bool, error) {
		script(s)
		if fails {
			return false, errRejected
		}
		return true, nil
	})
	dir, memory := t.TempDir(), inMemory[longKeys]()
	m := open(t, must(sm.NewMachine(func() *longKeys { return new(longKeys) }, write, sm.Atomic[*longKeys]())), dir, diskstate.Options{NoSync: true})
	model := memory.(typed.StateHolder).State().(*longKeys)
	run := func(fails bool, f func(*longKeys)) {
		t.Helper()
		script = f
		must(m.Apply(sm.Meta{Index: 1}, must(write.With(fails)).Command))
		if !fails {
			f(model)
		}
		if checksumOf(t, m.Snapshot) != checksumOf(t, memory.Snapshot) {
			t.Fatal("the state differs from the model")
		}
	}
	deleteHalf := func(s *longKeys) { s.M.DeleteFunc(func(_ string, n int) bool { return n%2 == 1 }) }
	run(false, fillLongKeys)
	check(t, m.Commit(nil))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(tombstoneLimit))
	run(false, func(s *longKeys) { s.M.Set(paddedKey(21), 23); s.M.Delete(paddedKey(22)) })
	run(true, deleteMost)
	if size := m.UncommittedBytes(); size > 4<<20 {
		t.Errorf("UncommittedBytes() = %d MiB, want at most 4 MiB", size>>20)
	}
	run(false, deleteHalf)
	run(true, func(s *longKeys) { s.M.DeleteFunc(func(string, int) bool { return true }) })
	check(t, errors.Join(m.Commit(nil), m.Close()))
	must(m.Open(dir))
	run(false, func(*longKeys) {})
}

func TestAtomicDeleteFuncDoesNotCopyTheMap(t *testing.T) {
	_, s, fail := atomicScript[struct{ sm.Map[int, []byte] }]()
	const count, size = 200, 64 << 10
	for i := range count {
		s.Set(i, make([]byte, size))
	}
	before := liveHeap()
	fail(2, func() []int {
		s.DeleteFunc(func(key int, elem []byte) bool {
			if key == 7 {
				elem[0]++
			}
			return key%2 == 0
		})
		if grown := liveHeap() - before; grown > count*size/4 {
			t.Errorf("heap growth = %d bytes, want at most a quarter of the Map's size", grown)
		}
		return nil
	})
	if s.Len() != count || s.At(7)[0] != 0 {
		t.Errorf("after the rollback: Len() = %d, At(7)[0] = %d; want 200, 0", s.Len(), s.At(7)[0])
	}
}
