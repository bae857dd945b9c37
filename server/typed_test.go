package server_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/example/seats/seats"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

func seatsService() server.Service { return server.Typed(seats.New, seats.Reserve, seats.Holder) }

// anyPort returns a single-node config with free ports.
func anyPort(t *testing.T) *config.Config {
	t.Helper()
	c := config.Default()
	c.Cluster.ID, c.Node = "test", config.Node{ID: 1, Data: t.TempDir()}
	free := func() string { return "127.0.0.1:0" }
	if nettest.IsVirtual(t) {
		free = func() string { return nettest.Address(t) }
	}
	c.Members = []config.Member{{ID: 1, Peer: free(), Client: free(), Admin: free(), HTTP: free()}}
	c.Raft.Tick, c.Log.Segment = 10*time.Millisecond, 2<<20
	c.Limits.RequestTimeout = waitMax // see patient
	return c
}

func openTyped(t *testing.T, service server.Service, o server.Options) *server.Server {
	t.Helper()
	s := openWith(t, anyPort(t), service, o)
	if !s.IsLeader() {
		t.Error("IsLeader = false on a ready single node, want true")
	}
	return s
}

// openWith opens a server until the test ends, and waits until it is ready.
func openWith(t *testing.T, cfg *config.Config, service server.Service, o server.Options) *server.Server {
	t.Helper()
	s := serveWith(t, cfg, service, o)
	awaitReady(t, s)
	return s
}

// The same commands are called in process, through a client, in a session, and in RESP encoding.
func TestTypedCommandsFromEveryCaller(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s := openTyped(t, seatsService(), server.Options{})
		c := openClient(t, s.ClientAddr().String())
		session, err := c.OpenSession(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for name, caller := range map[string]statemachine.Starter{"server": s, "client": c, "session": session,
			"group": c.Group(1)} {
			seat := "of " + name
			h, err := seats.Reserve.Call(t.Context(), caller, seats.ReserveArgs{Seat: seat, Who: "ann", For: time.Hour})
			if err != nil || h.Who != "ann" {
				t.Errorf("%s: %v, %v", name, h, err)
			}
			h, err = seats.Reserve.Start(t.Context(), caller, seats.ReserveArgs{Seat: seat, Who: "bob", For: 1})(t.Context())
			if !errors.Is(err, seats.ErrTaken) || h.Who != "ann" {
				t.Errorf("%s: %v, %v, want ann and %v", name, h, err, seats.ErrTaken)
			}
			if h, err := seats.Holder.Call(t.Context(), caller, seat); err != nil || h.Who != "ann" {
				t.Errorf("%s: %v, %v", name, h, err)
			}
		}
		if h, err := seats.Holder.Call(t.Context(), c.Group(1).At(client.Lease), "of server"); err != nil || h.Who != "ann" {
			t.Errorf("lease read: %v, %v", h, err)
		}
		r, err := c.Write(t.Context(), client.Command("reserve", "of client", "bob", "1m"))
		if want := "-TAKEN somebody else holds the seat\r\n"; err != nil || string(r.Answer) != want {
			t.Errorf("RESP command: %q, %v, want %q", r.Answer, err, want)
		}
		_, err = c.Write(t.Context(), client.Command("reserve", "2B", "bob", "soon"))
		if !errors.Is(err, client.ErrRefused) || !strings.Contains(err.Error(), `for = "soon": want a duration`) {
			t.Errorf("invalid RESP command: got %v, want ErrRefused", err)
		}
	})
}

func TestTypedCommandsOverRESP(t *testing.T) {
	t.Parallel()
	s := openTyped(t, seatsService(), server.Options{})
	c := dialAt(t, s.ClientAddr().String())
	c.expect("reserve 1A ann 1m\r\n", "*4", "$3", "who", "$3", "ann", "$5", "until")
	if length, until := c.line(), c.line(); !strings.HasPrefix(length, "$") || !strings.Contains(until, "T") {
		t.Errorf("until: %s %s", length, until)
	}
	c.expect("reserve 1A bob 1m\r\n", "-TAKEN somebody else holds the seat")
	c.expect("reserve 1A bob\r\n",
		"-ERR wrong number of arguments for 'reserve' command, want: reserve seat who for")
	c.expect("reserve 1A bob 1m more\r\n",
		"-ERR wrong number of arguments for 'reserve' command, want: reserve seat who for")
	c.expect("reserve 1A bob soon\r\n", `-ERR for = "soon": want a duration such as 1m30s`)
	c.expect("reserve 1A bob -1s\r\n", "-ERR want a seat, a name and a positive duration")
	c.expect("holder 2B\r\n", "*4", "$3", "who", "$0", "", "$5", "until", "$-1")
}

func TestTypedCommandsOverHTTP(t *testing.T) {
	t.Parallel()
	s := openTyped(t, seatsService(), server.Options{})
	at := "http://" + s.HTTPAddr().String()
	for _, test := range []struct {
		method, path, body, header string
		status                     int
		want                       string
	}{
		{"POST", "/reserve", `{"seat":"1A","who":"ann","for":"1m"}`, "", 200, `{"who":"ann","until":"`},
		{"POST", "/reserve", `{"seat":"1A","who":"bob","for":"1m"}`, "", 409,
			`{"error":{"code":"TAKEN","text":"somebody else holds the seat"},"answer":{"who":"ann"`},
		{"POST", "/reserve", `{"seat":"1A","who":"bob","for":60}`, "", 400, `for = 60: want a duration`},
		{"POST", "/reserve", `{"seat":"1A"}`, "", 400, `want a seat, a name`},
		{"POST", "/holder", `"1A"`, "", 200, `{"who":"ann"`},
		{"GET", "/holder?seat=1A", "", "", 200, `{"who":"ann"`},
		{"GET", "/reserve?seat=1A", "", "", 405, `want POST`},
		{"GET", "/holder?seat=1A&seat=2B", "", "", 400, `seat is specified 2 times`},
		{"GET", "/holder?seat=%zz", "", "", 400, `invalid URL escape`},
		{"POST", "/holder?seat=1A", "", "", 400, `pass the arguments in the request body`},
		{"GET", "/holder", `"1A"`, "", 400, `pass the arguments in the query`},
		{"POST", "/release", "", "", 404, `unknown command /release: want holder, reserve`},
		{"POST", "/holder", `"1A"`, "Origin: http://example.com", 403, `web pages`},
		{"POST", "/holder", `"1A"`, "Connect-Group: 7", 404, `group \"7\" does not run`},
		{"POST", "/holder", `"` + strings.Repeat("x", 2<<20) + `"`, "", 400, `"TOOLARGE","text":"the body exceeds limits.command`},
	} {
		request, err := http.NewRequestWithContext(t.Context(), test.method, at+test.path, strings.NewReader(test.body))
		if err != nil {
			t.Fatal(err)
		}
		if name, value, ok := strings.Cut(test.header, ": "); ok {
			request.Header.Set(name, value)
		}
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(response.Body)
		_ = response.Body.Close()
		if err != nil || response.StatusCode != test.status || !strings.Contains(string(body), test.want) {
			t.Errorf("%s %.60s %.60s: %d %s %v, want %d with %s", test.method, test.path, test.body, response.StatusCode,
				body, err, test.status, test.want)
		}
		if allowed := response.Header.Get("Allow"); (test.status == 405) != (allowed == "POST") {
			t.Errorf("%s %.60s: status = %d, Allow = %q", test.method, test.path, test.status, allowed)
		}
	}
	http.DefaultClient.CloseIdleConnections()
	// An HTTP/2 proxy may forward a GET with an empty chunked body.
	c := dialAt(t, s.HTTPAddr().String())
	c.expect("GET /holder?seat=1A HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", "HTTP/1.1 200 OK")
}

// leases is a state whose lease expires through Wake.
type leases struct {
	Until time.Time
	Ended int
}

func (l *leases) take(m statemachine.Meta, d time.Duration) (int, error) {
	l.Until = m.Time.Add(d)
	return l.Ended, nil
}

func (l *leases) ended(struct{}) (int, error) { return l.Ended, nil }
func (l *leases) NextWake() time.Time         { return l.Until }

func (l *leases) Wake(statemachine.Meta) {
	l.Until = time.Time{}
	l.Ended++
}

// A lease expires on time even if no command follows it.
func TestLeasesExpireWithoutClients(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		take, ended := statemachine.Write("take", (*leases).take), statemachine.Read("ended", (*leases).ended)
		s := openTyped(t, server.Typed(func() *leases { return new(leases) }, take, ended), server.Options{})
		for round := range 3 {
			if n, err := take.Call(t.Context(), s, time.Second); err != nil || n != round {
				t.Fatalf("take: %d, %v, want %d", n, err, round)
			}
			start := time.Now()
			for i, after := range []time.Duration{990 * time.Millisecond, 1010 * time.Millisecond} {
				time.Sleep(after - time.Since(start))
				if n, err := ended.Call(t.Context(), s, struct{}{}); err != nil || n != round+i {
					t.Fatalf("after %v, %d leases have ended, %v, want %d", after, n, err, round+i)
				}
			}
		}
	})
}

// The initial state already has a wake time.
func TestFirstWakeNeedsNoCommand(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		ended := statemachine.Read("ended", (*leases).ended)
		newState := func() *leases { return &leases{Until: time.Unix(1, 0)} }
		s := openTyped(t, server.Typed(newState, ended), server.Options{})
		time.Sleep(time.Second)
		if n, err := ended.Call(t.Context(), s, struct{}{}); err != nil || n != 1 {
			t.Errorf("Wake was called %d times, %v; want 1", n, err)
		}
	})
}

// TestLeasesOfAGroupThatIsCreatedAgain tries to create an existing group with an open lease. The alarm of the lease must stay.
func TestLeasesOfAGroupThatIsCreatedAgain(t *testing.T) {
	t.Parallel()
	take := statemachine.Write("take", (*leases).take)
	s := openTyped(t, server.Typed(func() *leases { return new(leases) }, take), server.Options{})
	if err := s.CreateGroup(t.Context(), 7); err != nil {
		t.Fatal(err)
	}
	if _, err := take.Call(t.Context(), s.Group(7), time.Hour); err != nil || !s.WaitsToWake(7) {
		t.Fatalf("take = %v, WaitsToWake = %v; want nil, true", err, s.WaitsToWake(7))
	}
	request, err := http.NewRequest(http.MethodPost, "http://"+s.AdminAddr().String()+"/v1/groups", strings.NewReader(`{"group":7}`))
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Content-Type", "application/json")
	if status, body := do(t, request); status != http.StatusConflict || !s.WaitsToWake(7) {
		t.Errorf("got %d %s, WaitsToWake = %v; want 409, true", status, body, s.WaitsToWake(7))
	}
}

// Leases expire on time while another group with an expired lease is blocked.
func TestLeasesExpireWhileAnotherGroupIsBlocked(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		started, release := make(chan struct{}), make(chan struct{})
		take, ended := statemachine.Write("take", (*leases).take), statemachine.Read("ended", (*leases).ended)
		hold := statemachine.Write("hold", func(*leases, statemachine.Meta, struct{}) (int, error) {
			close(started)
			<-release
			return 0, nil
		})
		s := openTyped(t, server.Typed(func() *leases { return new(leases) }, take, ended, hold), server.Options{})
		if err := s.CreateGroup(t.Context(), 7); err != nil {
			t.Fatal(err)
		}
		if _, err := take.Call(t.Context(), s.Group(7), time.Nanosecond); err != nil {
			t.Fatal(err)
		}
		var held sync.WaitGroup
		held.Go(func() { _, _ = hold.Call(t.Context(), s.Group(7), struct{}{}) })
		defer held.Wait()
		defer close(release)
		<-started
		for round := range 3 {
			if _, err := take.Call(t.Context(), s, time.Nanosecond); err != nil {
				t.Fatal(err)
			}
			time.Sleep(200 * time.Millisecond) // a tick of the blocked group times out after 5 s
			if n, err := ended.Call(t.Context(), s, struct{}{}); err != nil || n != round+1 {
				t.Fatalf("%d leases have ended, %v, want %d", n, err, round+1)
			}
		}
	})
}

// WaitReady returns an error if the server is closed or the service has stopped.
func TestWaitReadyEnds(t *testing.T) {
	t.Parallel()
	s := openTyped(t, seatsService(), server.Options{})
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	stop := statemachine.Write("stop", func(*leases, statemachine.Meta, struct{}) (int, error) { panic("no way on") })
	stopped := openTyped(t, server.Typed(func() *leases { return new(leases) }, stop), server.Options{})
	if _, err := stop.Call(t.Context(), stopped, struct{}{}); !errors.Is(err, node.ErrUnknown) {
		t.Errorf("the command that stops the service: %v", err)
	}
	for want, s := range map[error]*server.Server{node.ErrClosed: s, node.ErrGroupFailed: stopped} {
		ctx, cancel := context.WithTimeout(t.Context(), waitMax)
		defer cancel()
		if err := s.WaitReady(ctx); !errors.Is(err, want) || ctx.Err() != nil {
			t.Errorf("%v, want %v", err, want)
		}
	}
}

// In-process calls of Start succeed even if they exceed the in-flight limit.
func TestStartBeyondInflightLimit(t *testing.T) {
	t.Parallel()
	cfg := anyPort(t)
	cfg.Limits.InflightCommands = 1
	s := serve(t, cfg, seatsService)
	awaitReady(t, s)
	var waits []func(context.Context) (seats.Hold, error)
	for range 50 {
		waits = append(waits, seats.Reserve.Start(t.Context(), s, seats.ReserveArgs{Seat: "1A", Who: "ann", For: 1}))
	}
	for i, wait := range waits {
		if _, err := wait(t.Context()); err != nil {
			t.Fatalf("command %d: %v", i+1, err)
		}
	}
}

// Rejected in-process calls report that nothing was applied.
func TestInProcessRejectionsAreNotApplied(t *testing.T) {
	t.Parallel()
	s := openTyped(t, server.Typed(seats.New, seats.Holder), server.Options{})
	_, err := seats.Reserve.Call(t.Context(), s, seats.ReserveArgs{Seat: "1A", Who: "ann", For: 1})
	if err == nil || node.OutcomeOf(err) != node.NotApplied {
		t.Errorf("unknown command: %v, %v", node.OutcomeOf(err), err)
	}
	_, err = seats.Reserve.Call(t.Context(), s, seats.ReserveArgs{Seat: "1A"})
	if want := (node.Advice{Outcome: node.NotApplied, RetrySafe: true}); err == nil || node.AdviceOf(err) != want {
		t.Errorf("invalid arguments: %+v, %v", node.AdviceOf(err), err)
	}
	_, err = seats.Holder.Call(t.Context(), s.Group(7), "1A")
	if want := (node.Advice{Outcome: node.NotApplied, RetrySafe: true, Ask: node.RetryOnAnotherNode}); node.AdviceOf(err) != want {
		t.Errorf("a group that does not run here: %+v, %v", node.AdviceOf(err), err)
	}
}

// The server registers its metrics with Options.Registry, and unregisters them on Close.
func TestOwnRegistry(t *testing.T) {
	t.Parallel()
	registry := prometheus.NewRegistry()
	s := openTyped(t, seatsService(), server.Options{Registry: registry})
	count := func() int {
		t.Helper()
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		return len(families)
	}
	if n := count(); n < 20 {
		t.Errorf("got %d metrics, want at least 20", n)
	}
	if _, err := server.OpenWith(anyPort(t), seatsService(), server.Options{Registry: registry}); err == nil ||
		!strings.Contains(err.Error(), "WrapRegistererWith") {
		t.Errorf("a second server with the same registry: %v", err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if n := count(); n != 0 {
		t.Errorf("%d metrics after Close", n)
	}
}

func TestHTTPNeedsTypedCommands(t *testing.T) {
	t.Parallel()
	_, err := server.OpenWith(anyPort(t), counterService(), server.Options{})
	if err == nil || !strings.Contains(err.Error(), "requires a typed service") {
		t.Errorf("OpenWith = %v, want an error that requires a typed service", err)
	}
}

func ExampleTyped() {
	service := server.Typed(seats.New, seats.Reserve, seats.Holder)
	cfg := config.Default() // a single node with free ports
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		fmt.Println(err)
		return
	}
	defer os.RemoveAll(dir)
	cfg.Cluster.ID, cfg.Node = "example", config.Node{ID: 1, Data: dir}
	cfg.Members = []config.Member{{ID: 1, Peer: "127.0.0.1:0", Client: "127.0.0.1:0", Admin: "127.0.0.1:0"}}

	s, err := server.Open(cfg, service, nil)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer s.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := s.WaitReady(ctx); err != nil {
		fmt.Println(err)
		return
	}
	hold, err := seats.Reserve.Call(ctx, s, seats.ReserveArgs{Seat: "1A", Who: "ann", For: time.Minute})
	fmt.Println(hold.Who, err)
	_, err = seats.Reserve.Call(ctx, s, seats.ReserveArgs{Seat: "1A", Who: "bob", For: time.Minute})
	fmt.Println(errors.Is(err, seats.ErrTaken))
	// Output:
	// ann <nil>
	// true
}
