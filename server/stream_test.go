package server_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/bolt"
)

// board is a state whose reads can be tracked. Its service counts their runs.
type board struct {
	Notes statemachine.Map[string, string]
}

type pin struct{ Key, Text string }

var errBlank = statemachine.NewError("BLANK", "nothing is pinned there")

type boardService struct {
	runs atomic.Int64
	pin  *statemachine.Command[*board, pin, bool]
	note *statemachine.Command[*board, string, string]
}

func newBoardService() *boardService {
	b := new(boardService)
	b.pin = statemachine.Write("pin", func(s *board, _ statemachine.Meta, p pin) (bool, error) {
		s.Notes.Set(p.Key, p.Text)
		return true, nil
	})
	b.note = statemachine.Read("note", func(s *board, key string) (string, error) {
		b.runs.Add(1)
		switch text, ok := s.Notes.Get(key); {
		case !ok:
			return "", errBlank
		case text == "panic":
			panic("as asked")
		default:
			return text, nil
		}
	})
	return b
}

func (b *boardService) service() server.Service {
	return server.Typed(func() *board { return new(board) }, b.pin, b.note)
}

func (b *boardService) set(t *testing.T, caller statemachine.Caller, key, text string) {
	t.Helper()
	if _, err := b.pin.Call(t.Context(), caller, pin{key, text}); err != nil {
		t.Fatal(err)
	}
}

// seqConsumer iterates over a sequence in its own goroutine, and advances only when the test requests an item.
type seqConsumer[R any] struct {
	t     *testing.T
	items chan consumedItem[R]
}

type consumedItem[R any] struct {
	value R
	err   error
}

func startConsumer[R any](t *testing.T, sequence func(func(R, error) bool)) seqConsumer[R] {
	f := seqConsumer[R]{t, make(chan consumedItem[R])}
	go func() {
		defer close(f.items)
		for value, err := range sequence {
			select {
			case f.items <- consumedItem[R]{value, err}:
			case <-t.Context().Done():
				return
			}
		}
	}()
	return f
}

func (f seqConsumer[R]) next() (R, error) {
	f.t.Helper()
	select {
	case item, ok := <-f.items:
		if !ok {
			f.t.Fatal("the sequence has ended")
		}
		return item.value, item.err
	case <-time.After(waitMax):
		f.t.Fatal("timed out waiting for an item")
		panic("unreachable")
	}
}

func (f seqConsumer[R]) expect(want any, wantErr error) {
	f.t.Helper()
	if got, err := f.next(); any(got) != want || !errors.Is(err, wantErr) {
		f.t.Fatalf("got %v, %v, want %v, %v", got, err, want, wantErr)
	}
}

// expectLast expects an error that ends the sequence.
func (f seqConsumer[R]) expectLast(want error) {
	f.t.Helper()
	if _, err := f.next(); !errors.Is(err, want) {
		f.t.Fatalf("got %v, want %v", err, want)
	}
	if item, ok := <-f.items; ok {
		f.t.Fatalf("got %v after the terminal error", item)
	}
}

func TestInProcessWatch(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		b := newBoardService()
		s := openTyped(t, b.service(), server.Options{})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		f := startConsumer(t, b.note.Watch(ctx, s, "a"))
		f.expect("", errBlank)
		b.set(t, s, "a", "one")
		f.expect("one", nil)
		b.set(t, s, "a", "one")
		time.Sleep(10 * time.Second) // virtual time
		b.set(t, s, "a", "two")
		f.expect("two", nil)
		cancel()
		f.expectLast(context.Canceled)

		panics, closes := startConsumer(t, b.note.Watch(t.Context(), s, "a")), startConsumer(t, b.note.Watch(t.Context(), s, "b"))
		panics.expect("two", nil)
		closes.expect("", errBlank)
		b.set(t, s, "a", "panic")
		panics.expectLast(node.ErrQueryPanic)

		for _, err := range b.pin.Watch(t.Context(), s, pin{}) {
			if err == nil || !strings.Contains(err.Error(), "only a read can be watched") {
				t.Errorf("watching a write: got %v, want a rejection", err)
			}
		}
		startConsumer(t, b.note.Watch(t.Context(), s.GroupStreamer(7), "a")).expectLast(statemachine.NewError("NOGROUP", ""))
		closeServer(t, s)
		closes.expectLast(node.ErrClosed)
	})
}

func TestOnlyInvalidatedWatchesAreReevaluated(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		b := newBoardService()
		s := openTyped(t, b.service(), server.Options{})
		var all []seqConsumer[string]
		for i := range 300 {
			all = append(all, startConsumer(t, b.note.Watch(t.Context(), s, fmt.Sprint(i%100))))
		}
		for _, f := range all {
			f.expect("", errBlank)
		}
		b.runs.Store(0)
		b.set(t, s, "elsewhere", "x")
		b.set(t, s, "7", "x")
		for i := 7; i < len(all); i += 100 {
			all[i].expect("x", nil)
		}
		time.Sleep(10 * time.Second) // virtual time
		if runs := b.runs.Load(); runs != 1 {
			t.Errorf("got %d evaluations for one change with three watchers, want 1", runs)
		}
	})
}

// A slow watcher skips to the newest result, and the rate limit bounds the number of evaluations.
func TestSlowWatcherSkipsResults(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		b := newBoardService()
		s := openTyped(t, b.service(), server.Options{})
		b.set(t, s, "a", "0")
		slow := startConsumer(t, b.note.Watch(t.Context(), s, "a"))
		time.Sleep(time.Second) // virtual time
		start := time.Now()
		for i := range 2000 {
			b.set(t, s, "a", fmt.Sprint(i+1))
		}
		const burst, minRoundCost = 50 * time.Millisecond, 250 * time.Microsecond // see ratelimit.go in package watch
		if runs, most := b.runs.Load(), 3+int64((burst+time.Since(start))/minRoundCost); runs > most {
			t.Errorf("%d runs in %v, want at most %d", runs, time.Since(start), most)
		}
		time.Sleep(time.Second)
		slow.expect("0", nil)
		slow.expect("2000", nil)
	})
}

func TestUpdatesConfirmUnchangedResult(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		b := newBoardService()
		s := openTyped(t, b.service(), server.Options{})
		b.set(t, s, "a", "one")
		f := startConsumer(t, b.note.Updates(t.Context(), s, "a"))
		first, err := f.next()
		if err != nil || !first.IsChanged || first.Answer != "one" {
			t.Fatalf("first: %+v, %v", first, err)
		}
		b.set(t, s, "b", "other")
		start := time.Now()
		u, err := f.next()
		if took := time.Since(start); err != nil || u.IsChanged || u.Answer != "one" || u.Index <= first.Index ||
			took < time.Second || took > 4*time.Second {
			t.Errorf("%v after %+v: %+v, %v", took, first, u, err)
		}
	})
}

func TestWatchLimits(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		b, cfg := newBoardService(), anyPort(t)
		cfg.Limits.Subscribers, cfg.Limits.SubscribedBytes = 2, 8<<10
		s := openWith(t, cfg, b.service(), server.Options{})
		watch := func(key string) seqConsumer[string] { return startConsumer(t, b.note.Watch(t.Context(), s, key)) }
		watch(strings.Repeat("k", 8<<10)).expectLast(statemachine.ErrWatchLimit)
		growing, survivor := watch("a"), watch("b")
		growing.expect("", errBlank)
		survivor.expect("", errBlank)
		watch("a").expectLast(statemachine.ErrWatchLimit)
		b.set(t, s, "a", strings.Repeat("x", 8<<10))
		growing.expectLast(statemachine.ErrWatchLimit)
		b.set(t, s, "b", "small")
		survivor.expect("small", nil)
		watch("b").expect("small", nil) // takes the slot of the ended watch
	})
}

func TestWatchSurvivesElectionAndReportsQuorumLoss(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		b := newBoardService()
		configs := threeConfigs(t)
		servers := serveAll(t, configs, b.service)
		b.set(t, servers[0], "a", "one")
		leader := int(servers[0].Node().Group(1).Leader()) - 1
		survivor, other := servers[(leader+1)%3], servers[(leader+2)%3]
		f := startConsumer(t, b.note.Watch(t.Context(), survivor, "a"))
		f.expect("one", nil)
		closeServer(t, servers[leader])
		b.set(t, other, "a", "two")
		f.expect("two", nil)

		kill(t, other)
		start, raft := time.Now(), configs[0].Raft
		f.expect("", statemachine.ErrUnconfirmed)
		if took, most := time.Since(start), 3*time.Duration(raft.ElectionTicks)*raft.Tick; took > most+raft.Tick { // virtual time
			t.Errorf("reported after %v, want at most %v", took, most)
		}
		restarted := serve(t, configs[leader], b.service)
		f.expect("two", nil)

		kill(t, restarted)
		f.expect("", statemachine.ErrUnconfirmed)
		time.Sleep(10 * time.Second) // virtual time
		closeServer(t, survivor)
		f.expectLast(node.ErrClosed)
	})
}

// A read of an on-disk state may be served from the last commit, which must include the change.
func TestWatchOnDiskState(t *testing.T) {
	t.Parallel()
	put := statemachine.Write("put", func(tx *bbolt.Tx, _ statemachine.Meta, text string) (bool, error) {
		return true, tx.Bucket([]byte("b")).Put([]byte("k"), []byte(text))
	})
	get := statemachine.Read("get", func(tx *bbolt.Tx, _ struct{}) (string, error) {
		return string(tx.Bucket([]byte("b")).Get([]byte("k"))), nil
	})
	nettest.Virtual(t, func(t *testing.T) {
		s := openTyped(t, server.OnDisk(bolt.Buckets("b"), put, get), server.Options{})
		f := startConsumer(t, get.Watch(t.Context(), s, struct{}{}))
		f.expect("", nil)
		for i := range 40 { // the first 32 reads use views, and the others count as quick
			if _, err := put.Call(t.Context(), s, fmt.Sprint(i)); err != nil {
				t.Fatal(err)
			}
			f.expect(fmt.Sprint(i), nil)
		}
	})
}

// stamped wraps a machine and has its own state: every read returns the number of applied commands.
type stamped struct {
	statemachine.Machine
	commands byte
}

func (m *stamped) Unwrap() statemachine.Machine { return m.Machine }

func (m *stamped) Apply(meta statemachine.Meta, command []byte) ([]byte, error) {
	m.commands++
	return m.Machine.Apply(meta, command)
}

func (m *stamped) Query([]byte) ([]byte, error) { return []byte{m.commands}, nil }

func TestWatchWrappedMachine(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		b := newBoardService()
		s := openTyped(t, server.OnDisk(func(commands ...statemachine.On[*board]) (statemachine.Machine, error) {
			m, err := statemachine.NewMachine(func() *board { return new(board) }, commands...)
			return &stamped{Machine: m}, err
		}, b.pin, b.note), server.Options{})
		request, err := b.note.With("a")
		if err != nil {
			t.Fatal(err)
		}
		f := startConsumer(t, s.Stream(t.Context(), request, false))
		for want := range byte(3) {
			if n, err := f.next(); err != nil || n.Answer[0] != want {
				t.Fatalf("%+v, %v, want %d", n, err, want)
			}
			b.set(t, s, "elsewhere", "x")
		}
	})
}

func TestVolatileReadRunsWithoutAWrite(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		due := time.Now().Add(5 * time.Second)
		isDue := statemachine.Read("due", func(*board, struct{}) (bool, error) { return time.Now().After(due), nil }).Volatile()
		s := openTyped(t, server.Typed(func() *board { return new(board) }, isDue), server.Options{})
		f := startConsumer(t, isDue.Watch(t.Context(), s, struct{}{}))
		f.expect(false, nil)
		f.expect(true, nil)
	})
}

// A leader delays the commit index to piggyback it on the next entry, but not after an idle period.
func TestSingleWriteReachesWatcherOnFollowerImmediately(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		b := newBoardService()
		servers := serveAll(t, threeConfigs(t), b.service)
		leader := int(servers[0].Node().Group(1).Leader()) - 1
		f := startConsumer(t, b.note.Watch(t.Context(), servers[(leader+1)%3], "a"))
		f.expect("", errBlank)
		var delays []time.Duration
		for i := range 9 {
			time.Sleep(37 * time.Millisecond) // virtual time
			b.set(t, servers[leader], "a", fmt.Sprint(i))
			acknowledged := time.Now()
			f.expect(fmt.Sprint(i), nil)
			delays = append(delays, time.Since(acknowledged))
		}
		if slices.Sort(delays); delays[4] > 2*memnet.Latency { // the median, because a confirmation may interrupt an idle period
			t.Errorf("notification delays = %v, want a median of at most one round trip", delays)
		}
	})
}

// Neither the leader's delay of the commit index nor the rate limit of watches holds back the changes of a single writer.
func TestConsecutiveWritesReachWatchersAtOnce(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		b := newBoardService()
		servers := serveAll(t, threeConfigs(t), b.service)
		leader := int(servers[0].Node().Group(1).Leader()) - 1
		for i, s := range servers {
			key := fmt.Sprint(i)
			f := startConsumer(t, b.note.Watch(t.Context(), s, key))
			f.expect("", errBlank)
			expectDelay(t, hops(i, leader), func(n int) { b.set(t, servers[leader], key, fmt.Sprint(n)) },
				func(n int) { f.expect(fmt.Sprint(n), nil) })
		}
	})
}

// hops returns the number of messages that a commit index needs to reach a node.
func hops(node, leader int) int {
	if node == leader {
		return 0
	}
	return 1
}

// expectDelay alternates between writing a change and receiving it. After each write, the change may take only the latency of the
// given number of messages.
func expectDelay(t *testing.T, messages int, write, receive func(n int)) {
	t.Helper()
	write(1) // the leader learns from the acknowledgement of this write that the follower has watchers
	receive(1)
	for n := 2; n <= 200; n++ { // exceeds the burst of the rate limit
		write(n)
		acknowledged := time.Now()
		receive(n)
		if delay, want := time.Since(acknowledged), time.Duration(messages)*memnet.Latency; delay > want {
			t.Fatalf("change %d arrived %v after its acknowledgement, want at most %v", n, delay, want)
		}
	}
}
