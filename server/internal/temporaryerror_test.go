package internal_test

import (
	"bytes"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

type purse struct{ Balance int }

type purseChange struct {
	Amount int
	Note   string
}

// The leader is partitioned, and receives a forwarded write only after it reconnects. Meanwhile the retry gets a temporary error.
func TestTemporaryErrorAfterUncertainAttemptIsUnknown(t *testing.T) {
	fulltest.Only(t)
	errNoFunds := statemachine.NewError("NOFUNDS", "the balance is too low")
	pay := statemachine.Write("pay", func(w *purse, _ statemachine.Meta, p purseChange) (int, error) {
		if w.Balance+p.Amount < 0 {
			return 0, errNoFunds
		}
		w.Balance += p.Amount
		return w.Balance, nil
	})
	service := server.Typed(func() *purse { return new(purse) }, pay, statemachine.Atomic[*purse](), statemachine.Temporary[*purse](errNoFunds))

	nettest.Virtual(t, func(t *testing.T) {
		start := time.Now()
		until := func(second int) { time.Sleep(time.Until(start.Add(time.Duration(second) * time.Second))) }
		var members []config.Member
		for id := range uint64(3) {
			members = append(members, config.Member{ID: id + 1, Peer: nettest.Address(t), Client: nettest.Address(t),
				Admin: nettest.Address(t), HTTP: nettest.Address(t)})
		}
		members[0].Leads = config.LeadsPreferred // it becomes leader at 10 s, and again at 20 s
		network := nettest.Network(t)
		var servers []*server.Server
		for _, m := range members {
			cfg := config.Default()
			cfg.Cluster.ID, cfg.Members, cfg.Node = "test", slices.Clone(members), config.Node{ID: m.ID, Data: t.TempDir()}
			cfg.Log.Segment = 2 << 20
			s, err := server.OpenWith(cfg, service, server.Options{Dialer: network.Host(m.ID, m.Peer),
				PeerListener: nettest.ListenAt(t, m.Peer), ClientListener: nettest.ListenAt(t, m.Client),
				AdminListener: nettest.ListenAt(t, m.Admin), HTTPListener: nettest.ListenAt(t, m.HTTP)})
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			servers = append(servers, s)
		}
		web := http.Client{Transport: &http.Transport{DialContext: nettest.Dialer(t).DialContext, DisableKeepAlives: true}}
		post := func(key, body string) (int, string) { // to node 2
			request, _ := http.NewRequest("POST", "http://"+members[1].HTTP+"/pay", strings.NewReader(body))
			request.Header.Set("Idempotency-Key", key)
			response, err := web.Do(request)
			if err != nil {
				t.Fatal(err)
			}
			defer response.Body.Close()
			text, _ := io.ReadAll(response.Body)
			return response.StatusCode, strings.TrimSpace(string(text))
		}

		until(15)
		if status, text := post("open", `{"amount":0}`); status != 200 || !servers[0].IsLeader() {
			t.Fatal(status, text)
		}
		until(16)
		network.Drop(func(p memnet.Packet) bool { return p.Involves(1) })
		go func() {
			until(18)
			network.Drop(func(p memnet.Packet) bool {
				return p.From == 2 && p.To == 1 && bytes.Contains(p.Data, []byte("the rent"))
			})
			until(21)
			network.Drop(nil)
		}()
		status, text := post("withdraw", `{"amount":-70,"note":"the rent"}`)
		post("deposit", `{"amount":100}`)
		until(25)
		if _, balance := post("look", `{"amount":0}`); status != 504 || !strings.Contains(text, "NOFUNDS") {
			t.Errorf("the withdrawal of 70 got %d %s, want 504; after a deposit of 100 the balance is %s", status, text, balance)
		}
	})
}
