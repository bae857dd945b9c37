package server_test

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// shop fails each command with an error whose code is the first argument.
type shop struct{ answering[any] }

func (s shop) Apply(_ statemachine.Meta, c server.Command) (any, error) { return s.Query(c) }

func (shop) Query(c server.Command) (any, error) {
	err := errors.New(c.Arg(0) + " shut")
	if c.Name() == "queue" {
		return nil, server.WouldBlock(time.Millisecond, err)
	}
	return nil, err
}

func shopService() server.Service {
	return server.RESP(shop{}, server.Write("buy", 2), server.Read("look", 2), server.Write("queue", 2).Waits())
}

func TestRESPServiceCannotReturnReservedCodes(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s, cfg := open(t, shopService, "")
		waitReady(t, cfg)
		c := dial(t, cfg)
		for _, code := range typed.ClusterCodes() {
			want := "-ERR " + code + " shut"
			if slices.Contains([]string{"EXECABORT", "NOAUTH", "NOPERM", "NOPROTO", "WRONGPASS"}, code) { // as in Redis
				want = "-" + code + " shut"
			}
			c.expect("buy "+code+"\r\n", want)
		}
		const shut = "-ERR CLOSED shut"
		c.expect("buy WRONGTYPE\r\nbuy CLOSEDTODAY\r\nlook CLOSED\r\nqueue CLOSED\r\n", "-WRONGTYPE shut", "-CLOSEDTODAY shut", shut, shut)
		c.expect("multi\r\nbuy CLOSED\r\nlook CLOSED\r\nexec\r\n", "+OK", "+QUEUED", "+QUEUED", "*2", shut, shut)
		buy := statemachine.Request{Command: client.Command("buy", "CLOSED")}
		for _, caller := range []statemachine.Caller{s, openClient(t, cfg.Self().Client)} {
			if response, err := caller.Call(t.Context(), buy); string(response) != shut+"\r\n" {
				t.Errorf("%T: %q, %v", caller, response, err)
			}
		}
		// The replicated response keeps the original code, because older releases compare it with theirs to detect divergence.
		if result, err := s.Node().Group(1).Propose(t.Context(), buy.Command); string(result.Answer) != "-CLOSED shut\r\n" {
			t.Errorf("Propose = %q, %v; want the original code", result.Answer, err)
		}
	})
}

func TestTypedServiceCannotReturnReservedCodes(t *testing.T) {
	t.Parallel()
	type state struct{ Sold int }
	buy := statemachine.Write("buy", func(_ *state, _ statemachine.Meta, code string) (int, error) {
		return 0, statemachine.NewError(code, "shut")
	})
	nettest.Virtual(t, func(t *testing.T) {
		cfg, err := config.Load(writeConfig(t, t.TempDir(), ""), config.Overrides{})
		if err != nil {
			t.Fatal(err)
		}
		cfg.Members[0].HTTP = nettest.Address(t)
		s := serveWith(t, cfg, server.Typed(func() *state { return new(state) }, buy), server.Options{})
		waitReady(t, cfg)
		dial(t, cfg).expect("buy UNKNOWN\r\n", "-ERR UNKNOWN shut")
		post, err := http.NewRequest(http.MethodPost, "http://"+cfg.Self().HTTP+"/buy", strings.NewReader(`"UNKNOWN"`))
		if err != nil {
			t.Fatal(err)
		}
		if status, text := do(t, post); status != http.StatusConflict || !strings.Contains(text, `"ERR"`) {
			t.Errorf("over HTTP: %d %s", status, text)
		}
		_, err = buy.Call(t.Context(), openClient(t, cfg.Self().Client), "FOLLOWLIMIT")
		if e, ok := errors.AsType[*statemachine.Error](err); !ok || e.Code() != "ERR" || errors.Is(err, statemachine.ErrWatchLimit) ||
			!errors.Is(err, statemachine.NewError("FOLLOWLIMIT", "shut")) {
			t.Errorf("Go client: got %#v, want code ERR", err)
		}
		request, err := buy.With("UNKNOWN")
		if err != nil {
			t.Fatal(err)
		}
		// The replicated response keeps the original code, because older releases compare it with theirs to detect divergence.
		if result, err := s.Node().Group(1).Propose(t.Context(), request.Command); typed.ClusterCodeIn(result.Answer) != "UNKNOWN" {
			t.Errorf("Propose = %q, %v; want the original code", result.Answer, err)
		}
	})
}
