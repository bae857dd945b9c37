package internal_test

import (
	"context"
	"errors"
	"net"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// The tests of this package run the Go client against real servers. All their times are virtual.

// history is a state that lists the IDs of the applied writes.
type history struct{ IDs []int }

// operation is a command that blocks the state machine for Cost.
type operation struct {
	Key  string
	ID   int
	Cost time.Duration
}

var (
	appendID = statemachine.Write("append", func(h *history, _ statemachine.Meta, o operation) (int, error) {
		time.Sleep(o.Cost)
		h.IDs = append(h.IDs, o.ID)
		return o.ID, nil
	}).Key("Key")
	listIDs = statemachine.Read("list", func(h *history, o operation) ([]int, error) {
		time.Sleep(o.Cost)
		return slices.Clone(h.IDs), nil
	}).Key("Key")
)

func historyService() server.Service {
	return server.Typed(func() *history { return new(history) }, appendID, listIDs)
}

// startHistory starts a cluster, and lets its leaders settle.
func startHistory(t *testing.T, nodes int, configure ...func(*config.Config)) *servertest.Cluster {
	t.Helper()
	cluster := servertest.Start(t, historyService(), nodes, configure...)
	time.Sleep(12 * time.Second)
	return cluster
}

func admitOnly(commands int) func(*config.Config) {
	return func(c *config.Config) { c.Limits.InflightCommands = commands }
}

// connectTo adds the members' addresses to the options, and opens a client that is closed when the test ends.
func connectTo(t *testing.T, o client.Options, members ...config.Member) *client.Client {
	t.Helper()
	for _, m := range members {
		o.Addresses = append(o.Addresses, m.Client)
	}
	if o.Dialer == nil {
		o.Dialer = nettest.Dialer(t)
	}

	c, err := client.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// dialerFunc adapts a function to client.Dialer.
type dialerFunc func(ctx context.Context, address string) (net.Conn, error)

func (d dialerFunc) DialContext(ctx context.Context, _, address string) (net.Conn, error) {
	return d(ctx, address)
}

var errNoRoute = errors.New("no route")

// outcomeCounts counts the outcomes that a client has reported.
type outcomeCounts struct{ Applied, Rejected, Unknown int }

// checkOutcomes compares the result of each write, indexed by its ID, with the IDs in the state.
func checkOutcomes(t *testing.T, results []error, applied []int) (counts outcomeCounts) {
	t.Helper()
	times := map[int]int{}
	for _, id := range applied {
		times[id]++
	}

	for id, err := range results {
		switch {
		case err == nil && times[id] == 1:
			counts.Applied++
		case errors.Is(err, client.ErrUnknown) && times[id] <= 1:
			counts.Unknown++
			if invitesRetry.MatchString(err.Error()) {
				t.Errorf("write %d was applied %d times, and returned %q", id, times[id], err)
			}
		case err != nil && times[id] == 0:
			counts.Rejected++
		default:
			t.Errorf("write %d returned %v, and was applied %d times", id, err, times[id])
		}
	}
	t.Logf("%+v", counts)
	return counts
}

var invitesRetry = regexp.MustCompile(`not applied|not sent|try a`)
