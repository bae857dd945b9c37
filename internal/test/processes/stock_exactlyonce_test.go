package processes_test

import (
	"context"
	"errors"
	"flag"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/example/stock/stock"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
)

var clientCount = flag.Int("stock.clients", 4500, "how many clients TestOnceWithManyClients has")

func TestExactlyOnceAcrossLeaderKills(t *testing.T) {
	t.Parallel()
	incrementDuringLeaderKills(t, 8, 2)
}

// TestOnceWithManyClients uses more clients than a group's initial capacity of 4,096 sessions.
func TestOnceWithManyClients(t *testing.T) {
	proctest.Long(t)
	incrementDuringLeaderKills(t, *clientCount, 2)
}

// limitedDialer is the dialer of one client. It denies a second socket while the total is high, so that 10,000 clients fit within a
// limit of 20,000 open files.
type limitedDialer struct {
	own atomic.Int64
	all *atomic.Int64
}

func (d *limitedDialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	if d.own.Load() > 0 && d.all.Load() > 14_000 {
		return nil, errors.New("the test has too many sockets")
	}
	count := func(n int64) { d.own.Add(n); d.all.Add(n) }
	count(1)
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		count(-1)
		return nil, err
	}
	return countedConn{conn, sync.OnceFunc(func() { count(-1) })}, nil
}

type countedConn struct {
	net.Conn
	closed func()
}

func (c countedConn) Close() error {
	defer c.closed()
	return c.Conn.Close()
}

// incrementDuringLeaderKills has clients increment one counter with plain typed calls, while the leader is killed several times. No call
// may fail, and the counter must equal the number of calls.
func incrementDuringLeaderKills(t *testing.T, clients, kills int) {
	c := proctest.New(t, stockBinary(t), 3, "[limits]\nconnections = 100000\n")
	c.StartAll()
	c.Ready()
	addresses := []string{c.AwaitLeader().Client}
	for _, n := range c.Nodes {
		addresses = append(addresses, n.Client)
	}
	ctx, stop := context.WithCancel(t.Context())
	var calling sync.WaitGroup
	defer calling.Wait()
	defer stop()
	var sockets atomic.Int64
	calls := make([]atomic.Int64, clients)
	for i := range calls {
		calling.Go(func() {
			cl, err := client.Open(client.Options{Addresses: addresses, Timeout: waittest.Max, Dialer: &limitedDialer{all: &sockets}})
			if err != nil {
				t.Error(err)
				return
			}
			defer cl.Close()
			for ctx.Err() == nil {
				if _, err := stock.Move.Call(t.Context(), cl, stock.Change{Item: "counter", Count: 1}); err != nil {
					t.Errorf("client %d: %v", i, err)
					stop()
				}
				calls[i].Add(1)
			}
		})
	}
	awaitProgress := func() {
		for i := range calls {
			if calls[i].Load() < 2 { // the first response may precede the kill
				c.Await("each client has two responses", func() bool { return calls[i].Load() >= 2 || ctx.Err() != nil })
			}
		}
	}
	total := int64(0)
	collect := func() {
		for i := range calls {
			total += calls[i].Swap(0)
		}
	}
	awaitProgress()
	for range kills {
		leader := c.AwaitLeader()
		c.Kill(leader)
		collect()
		awaitProgress()
		c.Start(leader)
		c.Ready()
	}
	stop()
	calling.Wait()
	collect()
	t.Logf("%d clients made %d calls", clients, total)
	check(t, c.AwaitLeader(), map[string]int64{"counter": total})
}
