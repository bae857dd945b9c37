package main

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/example/orders/orders"
	"github.com/connectraft/connect/example/orders/payments"
	v2 "github.com/connectraft/connect/example/orders/v2/orders"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
	"github.com/connectraft/connect/statemachine"
)

var kills = flag.Int("orders.kills", 2, "number of leader kills in TestLeaderKills, with 200 orders for each")

func TestMain(m *testing.M) {
	proctest.RunMainIfChild(main)
	proctest.Main(m)
}

// The amount of an order selects its outcome.
const (
	shippedCents  = 100
	refundedCents = 200
	declinedCents = 300
)

// provider is a fake payment provider. It records the idempotency key of every attempt, and returns the key as the receipt.
type provider struct {
	mu       sync.Mutex
	attempts map[payments.Payment][]string
	// onAttempt, if set, runs before each response. If it returns false, the response is a temporary error.
	onAttempt func() bool
}

func (p *provider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var payment payments.Payment
	payment.Order, _ = strconv.ParseInt(r.FormValue("order"), 10, 64)
	payment.Cents, _ = strconv.ParseInt(r.FormValue("cents"), 10, 64)
	key := r.Header.Get("Idempotency-Key")
	p.mu.Lock()
	p.attempts[payment] = append(p.attempts[payment], key)
	p.mu.Unlock()
	switch {
	case p.onAttempt != nil && !p.onAttempt():
		w.WriteHeader(http.StatusServiceUnavailable)
	case payment.Cents == declinedCents:
		w.WriteHeader(http.StatusPaymentRequired)
	default:
		fmt.Fprint(w, key)
	}
}

// shop is a cluster of three processes with a client and a provider.
type shop struct {
	*proctest.Cluster
	t        *testing.T
	client   *client.Client
	provider *provider
	// placed counts the acknowledged orders, whose IDs are 1 to placed.
	placed atomic.Int64
}

func newShop(t *testing.T, config string, onAttempt func() bool) *shop {
	s := &shop{t: t, provider: &provider{attempts: map[payments.Payment][]string{}, onAttempt: onAttempt}}
	mock := httptest.NewServer(s.provider)
	t.Cleanup(mock.Close)
	s.Cluster = proctest.New(t, proctest.Self(t), 3, config+"[snapshot]\nentries = 500\n")
	s.Args = []string{"-payments", mock.URL}
	s.StartAll()
	s.Ready()
	var err error
	addresses := []string{s.Nodes[0].Client, s.Nodes[1].Client, s.Nodes[2].Client}
	if s.client, err = client.Open(client.Options{Addresses: addresses, Timeout: waittest.Timeout}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.client.Close() })
	return s
}

// order places the i-th order, and ships every third one after its payment.
func (s *shop) order(i int) error {
	ctx := s.t.Context()
	args := []orders.PlaceArgs{{Cents: shippedCents, Within: time.Hour}, {Cents: refundedCents, Within: 50 * time.Millisecond},
		{Cents: declinedCents}}[i%3]
	id, err := orders.Place.Call(ctx, s.client, args)
	if err != nil {
		return err
	}
	s.placed.Add(1)
	if args.Cents != shippedCents {
		return nil
	}
	for o, err := range orders.Get.Watch(ctx, s.client, id) {
		if errors.Is(err, statemachine.ErrUnconfirmed) {
			continue // the cluster has no leader yet, and the watch resumes by itself
		}
		if err != nil {
			return err
		}
		if o.Status == "paid" {
			break
		}
	}
	_, err = orders.Ship.Call(ctx, s.client, id)
	return err
}

// verify waits until every order has ended, and compares the orders with the provider's records. It returns the number of
// repeated attempts.
func (s *shop) verify() (repeats int) {
	final := map[int64]string{shippedCents: "shipped", refundedCents: "refunded", declinedCents: "charging declined"}
	ended := map[int64]orders.Order{}
	s.Await("every order has ended", func() bool {
		for id := int64(len(ended) + 1); id <= s.placed.Load(); id++ {
			o, err := orders.Get.Call(s.t.Context(), s.client, id)
			if err != nil || o.Cents == 0 || o.Status != final[o.Cents] {
				return false
			}
			ended[id] = o
		}
		return true
	})
	s.provider.mu.Lock()
	unmatched := maps.Clone(s.provider.attempts)
	s.provider.mu.Unlock()
	isUsed := map[string]bool{}
	keyOf := func(p payments.Payment) string {
		keys := slices.Compact(slices.Clone(unmatched[p]))
		if len(keys) != 1 || isUsed[keys[0]] {
			s.t.Fatalf("%+v: the attempts have the keys %q, want one unique key", p, keys)
		}
		isUsed[keys[0]] = true
		repeats += len(unmatched[p]) - 1
		delete(unmatched, p)
		return keys[0]
	}
	for id, o := range ended {
		want := []string{keyOf(payments.Payment{Order: id, Cents: o.Cents})}
		switch o.Cents {
		case refundedCents:
			want = append(want, keyOf(payments.Payment{Order: id, Cents: -o.Cents}))
		case declinedCents:
			want = nil
		}
		if !slices.Equal(o.Receipts, want) {
			s.t.Fatalf("order %d is %+v, want the receipts %q", id, o, want)
		}
	}
	if len(unmatched) > 0 {
		s.t.Fatalf("payments without an order: %v", unmatched)
	}
	s.t.Logf("%d orders, %d effects, %d repeated attempts", len(ended), len(isUsed), repeats)
	return repeats
}

// TestLeaderKills kills each leader while its payment request is in flight, and checks that retries reuse the idempotency key.
// One attempt in 50 fails temporarily.
func TestLeaderKills(t *testing.T) {
	t.Parallel()
	var attempts, untilKill atomic.Int64
	inFlight, killed := make(chan struct{}, 1), make(chan struct{}, 1)
	s := newShop(t, "[raft]\ntick = \"20ms\"\n", func() bool {
		if untilKill.Add(-1) == 0 {
			inFlight <- struct{}{}
			select {
			case <-killed:
			case <-t.Context().Done():
			}
		}
		return attempts.Add(1)%50 != 0
	})
	for round := range *kills {
		untilKill.Store(int64(1 + round*37%200))
		var customers errgroup.Group
		for i := range 200 {
			customers.Go(func() error { return s.order(i) })
		}
		s.Await("a payment is in flight", func() bool { return len(inFlight) > 0 })
		s.Kill(s.AwaitLeader())
		killed <- <-inFlight
		s.StartAll()
		if err := customers.Wait(); err != nil {
			t.Fatal(err)
		}
		s.Ready()
	}
	s.verify()
}

// rollOut restarts each node with a new binary under load, starting with the leader, and checks that no payment was repeated.
func (s *shop) rollOut(program string) {
	var isDone atomic.Bool
	var customers errgroup.Group
	for range 8 {
		customers.Go(func() (err error) {
			for i := 0; err == nil && !isDone.Load(); i++ {
				err = s.order(i)
			}
			return err
		})
	}
	for left := slices.Clone(s.Nodes); len(left) > 0; {
		before := s.placed.Load()
		s.Await("more orders are placed", func() bool { return s.placed.Load() > before+50 })
		i := max(0, slices.Index(left, s.AwaitLeader()))
		n := left[i]
		left = slices.Delete(left, i, i+1)
		if err := n.Signal(syscall.SIGTERM); err != nil || s.Wait(n) != 0 {
			s.t.Fatalf("node %d did not shut down: %v", n.ID, err)
		}
		n.Program = program
		s.Start(n)
		s.Ready()
	}
	isDone.Store(true)
	if err := customers.Wait(); err != nil {
		s.t.Fatal(err)
	}
	if repeats := s.verify(); repeats > 0 {
		s.t.Errorf("%d payments were repeated", repeats)
	}
}

func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	proctest.Long(t)
	program := proctest.Build(t, "./v2")
	s := newShop(t, "[raft]\nelection_ticks = 50\n", nil) // an election on a busy machine would repeat payments
	s.rollOut(program)

	var want int64
	for id := range s.placed.Load() {
		if o, err := orders.Get.Call(t.Context(), s.client, id+1); err != nil {
			t.Fatal(err)
		} else if o.Status == "shipped" {
			want += o.Cents
		}
	}
	s.Await("version 2 has the revenue of all orders", func() bool {
		got, _ := v2.Revenue.Call(t.Context(), s.client, struct{}{})
		return got == want
	})
	if _, err := v2.Place.Call(t.Context(), s.client, v2.PlaceArgs{Cents: 5001}); !errors.Is(err, v2.ErrLimit) {
		t.Errorf("Place above the limit = %v, want ErrLimit", err)
	}
}
