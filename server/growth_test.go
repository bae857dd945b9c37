package server_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// These tests take the steps that the manual advises for a growing service. All sleeps use the virtual clock.

// mappedPoll is poll after its Go map was replaced.
type mappedPoll struct{ Votes statemachine.Map[string, int] }

func (p *mappedPoll) Apply(_ statemachine.Meta, b ballot) (int, error) {
	p.Votes.Set(b.Name, p.Votes.At(b.Name)+1)
	return p.Votes.At(b.Name), nil
}

func (p *mappedPoll) Query(b ballot) (int, error) { return p.Votes.At(b.Name), nil }

func TestGoMapOnDiskWarnsUntilItIsAMap(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := servertest.Start(t, server.New(newPoll), 1, withStorage("disk"))
		wantVotes(t, c.Servers[0], 1)
		wantWarnings(t, c)

		for _, letter := range []string{"a", "b"} {
			if _, err := client.For[ballot, int](c.Servers[0]).Apply(t.Context(), ballot{strings.Repeat(letter, 600<<10)}); err != nil {
				t.Fatal(err)
			}
		}
		wantWarnings(t, c, "disk storage does not help server_test.poll.Votes")

		c.Kill(0)
		c.RestartWith(0, server.New(func() *mappedPoll { return new(mappedPoll) }), withStorage("disk"))
		wantWarnings(t, c)
		wantVotes(t, c.Servers[0], 2)
	})
}

type orderFeed struct{ Events statemachine.Feed[string] }

type feedOrder struct {
	Customer, Topic string
	Fails           bool
}

var placeFeedOrder = statemachine.Write("place", func(s *orderFeed, m statemachine.Meta, o feedOrder) (uint64, error) {
	offset := s.Events.Append(m, o.Topic, "placed", statemachine.Retention{})
	if o.Fails {
		return 0, errSpoiled
	}
	return offset, nil
}).Key("Customer")

var (
	readOrders = statemachine.ReadFeed("orders", func(s *orderFeed) *statemachine.Feed[string] { return &s.Events })
	// countOrders is routed by the key of the write, and not by the topic.
	countOrders = statemachine.Read("count", func(s *orderFeed, o feedOrder) (uint64, error) {
		_, last := s.Events.Bounds(o.Topic)
		return last, nil
	}).Key("Customer")
)

func withTwoShards(cfg *config.Config) { cfg.Shards.Count, cfg.Shards.Replicas = 2, 3 }

func TestWriteToATopicOfAnotherShard(t *testing.T) {
	t.Parallel()
	if s := new(orderFeed); *s != (orderFeed{}) { // users' programs may compare a state that has a Feed
		t.Error("a new state is not zero")
	}

	type declarations = []statemachine.On[*orderFeed]
	crossSlot, atomic := statemachine.NewError("CROSSSLOT", ""), statemachine.Atomic[*orderFeed]()
	for name, test := range map[string]struct {
		declared declarations
		storage  string
		want     error
		stored   uint64
	}{
		"own read":       {declarations{}, "memory", nil, 1},
		"served":         {declarations{readOrders}, "memory", crossSlot, 1},
		"atomic":         {declarations{readOrders, atomic}, "memory", crossSlot, 0},
		"atomic on disk": {declarations{readOrders, atomic}, "disk", crossSlot, 0},
	} {
		t.Run(name, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				declared := append(test.declared, placeFeedOrder, countOrders)
				service := server.Typed(func() *orderFeed { return new(orderFeed) }, declared...)
				c := servertest.Start(t, service, 3, withStorage(test.storage), withTwoShards)

				foreign := feedOrder{Customer: "a", Topic: "b"} // they are in different shards
				_, err := placeFeedOrder.Call(t.Context(), c.Servers[0], foreign)
				if !errors.Is(err, test.want) {
					t.Errorf("got %v, want %v", err, test.want)
				}
				if _, err := placeFeedOrder.Call(t.Context(), c.Servers[0], feedOrder{"a", "orders/{a}", false}); err != nil {
					t.Errorf("a topic with the hash tag of the key: %v", err)
				}
				if got, err := countOrders.Call(t.Context(), c.Servers[1], foreign); got != test.stored || err != nil {
					t.Errorf("the topic has %d events, want %d; error: %v", got, test.stored, err)
				}
				wantWarnings(t, c)
			})
		})
	}
}

func TestShardWarnsOfAnEventThatIsStoredWithoutCrossSlot(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		service := server.Typed(func() *orderFeed { return new(orderFeed) }, placeFeedOrder, readOrders)
		c := servertest.Start(t, service, 3, withTwoShards)
		if _, err := placeFeedOrder.Call(t.Context(), c.Servers[0], feedOrder{"a", "b", true}); !errors.Is(err, errSpoiled) {
			t.Errorf("got %v, want the write's own error", err)
		}
		wantWarnings(t, c, "a feed topic of another shard")
	})
}

func TestReplayRollsBackAWriteToATopicOfAnotherShard(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		service := server.Typed(func() *orderFeed { return new(orderFeed) }, placeFeedOrder, countOrders, readOrders,
			statemachine.Atomic[*orderFeed]())
		c := servertest.Start(t, service, 3, withTwoShards)
		for _, topic := range []string{"b", "a"} {
			_, _ = placeFeedOrder.Call(t.Context(), c.Servers[0], feedOrder{Customer: "a", Topic: topic}) // the replay shows the outcomes
		}
		time.Sleep(time.Second)
		c.Kill(0)

		group := shard.Group(shard.Slot("a"), 2)
		for topic, want := range map[string]string{"a": "1", "b": "0"} {
			var out strings.Builder
			err := server.ReplayLog(&out, t.Output(), service, c.Dirs[0], group, "0", "", []string{"count", "a", topic, "0"})
			if err != nil || !strings.Contains(out.String(), want) {
				t.Errorf("the topic %s has %q events, want %s; error: %v", topic, &out, want, err)
			}
		}
	})
}

type (
	plainPayment struct {
		_      struct{}
		Amount int
	}
	signedPayment struct {
		_      struct{}
		Amount int
		By     string `connect:"user"`
	}
	rolePayment struct {
		_      struct{}
		Amount int
		Roles  []string `connect:"roles"`
	}
)

// paymentsOf returns a service with a write and a read that take an A.
func paymentsOf[A any]() server.Service {
	return server.Typed(newAccount,
		statemachine.Write("pay", func(*account, statemachine.Meta, A) (int, error) { return 0, nil }).Key("Amount"),
		statemachine.Read("paid", func(*account, A) (int, error) { return 0, nil }).Key("Amount"))
}

func TestUpgradeCheckWarnsOfANewIdentityField(t *testing.T) {
	t.Parallel()
	plain, signed, withRoles := paymentsOf[plainPayment], paymentsOf[signedPayment], paymentsOf[rolePayment]
	type change struct {
		next     func() server.Service
		commands []string
	}
	for name, test := range map[string]struct {
		running func() server.Service
		shards  int
		changes []change
	}{
		"one group": {plain, 0, []change{{plain, nil}, {signed, []string{"pay"}}, {withRoles, []string{"pay"}}}},
		"shards":    {plain, 1, []change{{signed, []string{"paid", "pay"}}}},
		"deployed":  {signed, 0, []change{{signed, nil}}},
	} {
		t.Run(name, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				c := newConfiguredCluster(t, func(cfg *config.Config) { cfg.Shards.Count, cfg.Shards.Replicas = test.shards, 3 }, test.running)
				for _, change := range test.changes {
					check, err := c.servers[0].CheckUpgrade(t.Context(), change.next())
					if err != nil {
						t.Fatal(err)
					}
					got := check.Clients.Warnings
					if len(got) != len(change.commands) {
						t.Fatalf("got %q, want warnings for %q", got, change.commands)
					}
					for i, command := range change.commands {
						if !strings.Contains(got[i], fmt.Sprintf("%q", command)) || !strings.Contains(got[i], "UPGRADING") {
							t.Errorf("got %q, want a warning that %s gets UPGRADING", got[i], command)
						}
					}
				}
			})
		})
	}
}

func TestNewCommandWithAUserRollsOutWithoutAFailedCall(t *testing.T) {
	t.Parallel()
	payAs := statemachine.Write("payas", func(a *account, _ statemachine.Meta, p signedPayment) (string, error) {
		a.Balance += p.Amount
		return p.By, nil
	})
	next := func() server.Service { return server.Typed(newAccount, payBefore, payAs) }

	nettest.Virtual(t, func(t *testing.T) {
		users := filepath.Join(t.TempDir(), "users.toml")
		if err := os.WriteFile(users, []byte(testUsers["web"]), 0o600); err != nil {
			t.Fatal(err)
		}
		c := newConfiguredCluster(t, func(cfg *config.Config) { cfg.Access.Users = users }, accountBefore)
		if check, err := c.servers[0].CheckUpgrade(t.Context(), next()); err != nil || len(check.Clients.Warnings) > 0 {
			t.Fatalf("the check returned %+v, %v, want no warning", check.Clients, err)
		}
		options := client.Options{User: "web", Password: "pass of web"}
		for _, cfg := range c.configs {
			options.Addresses = append(options.Addresses, cfg.Self().Client)
		}
		web := openClientWith(t, options)

		// The clients move to the new command after the rollout.
		var isRolledOut, isDone atomic.Bool
		var paid atomic.Int64
		pay := func() error {
			if !isRolledOut.Load() {
				_, err := payBefore.Call(t.Context(), web, payOld{Amount: 1})
				return err
			}
			user, err := payAs.Call(t.Context(), web, signedPayment{Amount: 1})
			if err == nil && user != "web" {
				return fmt.Errorf("the user is %q", user)
			}
			return err
		}
		var load sync.WaitGroup
		stop := func() { isDone.Store(true); load.Wait() }
		defer stop()
		for range 4 {
			load.Go(func() {
				for ; !isDone.Load(); time.Sleep(50 * time.Millisecond) {
					if err := pay(); err != nil {
						t.Error(err)
						return
					}
					paid.Add(1)
				}
			})
		}
		awaitPayments := func() {
			want := paid.Load() + 20
			await(t, "the payments continue", func() bool { return t.Failed() || paid.Load() >= want })
		}

		for i := range c.servers {
			awaitPayments()
			c.restart(i, next)
		}
		awaitPayments()
		isRolledOut.Store(true)
		awaitPayments()
		stop()

		if balance, err := payBefore.Call(t.Context(), web, payOld{}); err != nil || int64(balance) != paid.Load() {
			t.Errorf("the balance is %d, %v, want %d", balance, err, paid.Load())
		}
	})
}
