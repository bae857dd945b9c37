package shards

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

type keysArgs struct {
	From, To string
	User     string `connect:"user"`
}

func keysEchoUser(_ *counters, _ statemachine.Meta, a keysArgs) (string, error) { return a.User, nil }

var (
	keysPair   = statemachine.Write("pair", keysEchoUser).Key("From", "To")
	keysByUser = statemachine.Write("by-user", keysEchoUser).Key("User")
)

// wantResult returns a function that checks the results of a call. want is the response, or the code of the error.
func wantResult(t *testing.T, want any) func(any, error) {
	return func(got any, err error) {
		t.Helper()
		if e, ok := errors.AsType[*statemachine.Error](err); ok {
			got, err = e.Code(), nil
		}
		if err != nil || got != want {
			t.Fatalf("got %v, %v; want %v", got, err, want)
		}
	}
}

// shardSizes returns the number of keys in each shard.
func shardSizes(ctx context.Context, caller statemachine.Caller) (string, error) {
	var sizes []int
	for n, err := range size.Each(ctx, caller, struct{}{}) {
		if err != nil {
			return "", err
		}
		sizes = append(sizes, n)
	}
	return fmt.Sprint(sizes), nil
}

// With two shards, group 2 owns the keys "b", "c" and "", and group 3 owns "a" and "d".
func TestKeysRouteOnEveryPort(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, server.Typed(newCounters, increment, get, size, keysPair, keysByUser), 4, 2)
		checkGoRouting(t, c)
		checkHTTPRouting(t, c)
		checkRESPRouting(t, c)

		// The leader checks a command that bypasses the routing of the ports.
		misrouted, _ := increment.With("a")
		follower := c.Servers[private.Of(c.Servers[0].Node()).ClientGroup(2).Leader()%4]
		if _, err := private.Of(follower.Node()).ClientGroup(2).Propose(t.Context(), misrouted.Command); !errors.Is(err, shard.ErrNotOwner) {
			t.Errorf("misrouted command: got %v, want ErrNotOwner", err)
		}
	})
}

func checkGoRouting(t *testing.T, c *cluster) {
	ctx, remote := t.Context(), c.Client(nettest.Dialer(t))
	session, err := c.Client(nettest.Dialer(t)).OpenSession(ctx)
	if err != nil {
		t.Fatal(err)
	}
	// Authentication is disabled, so this client predicts the wrong user.
	named, _ := client.Open(client.Options{Addresses: []string{c.Members[0].Client}, Dialer: nettest.Dialer(t), User: "a"})
	defer named.Close()
	wantResult(t, "")(keysByUser.Call(ctx, named, keysArgs{User: "d"}))

	for i, caller := range []statemachine.Starter{remote, session, c.Servers[3]} {
		wantResult(t, i+1)(increment.Start(ctx, caller, "a")(ctx))
		wantResult(t, i+1)(increment.Call(ctx, caller, "b"))
		wantResult(t, i+1)(get.Call(ctx, caller, "a"))
		wantResult(t, "[1 1]")(shardSizes(ctx, caller))
		wantResult(t, "")(keysPair.Call(ctx, caller, keysArgs{From: "a", To: "b{a}"}))
		wantResult(t, "CROSSSLOT")(keysPair.Call(ctx, caller, keysArgs{From: "b", To: "c"}))
		wantResult(t, "ALLSHARDS")(size.Call(ctx, caller, struct{}{}))
		for n, err := range size.Watch(ctx, caller.(statemachine.Streamer), struct{}{}) {
			wantResult(t, "ALLSHARDS")(n, err)
		}
		for n, err := range get.Watch(ctx, caller.(statemachine.Streamer), "a") {
			wantResult(t, i+1)(n, err)
			break
		}
	}
	wantResult(t, "WRONGSHARD")(increment.Call(ctx, remote.Group(2), "a"))
	wantResult(t, "WRONGSHARD")(increment.Call(ctx, c.Servers[0].Group(2), "a"))
	for i, write := range []func(context.Context, []byte) (client.Result, error){remote.Write, session.Do} {
		r, err := write(ctx, client.Command("increment", "d"))
		wantResult(t, fmt.Sprintf(":%d\r\n", i+1))(string(r.Answer), err)
	}
	wantResult(t, "[1 2]")(shardSizes(ctx, remote.Group(1).At(client.Lease)))
	wantResult(t, nil)(nil, session.Close(ctx))
	if _, err := increment.Call(ctx, session, "a"); !errors.Is(err, client.ErrSessionExpired) {
		t.Errorf("closed session: got %v, want ErrSessionExpired", err)
	}
}

func checkHTTPRouting(t *testing.T, c *cluster) {
	const layout = `[{"form":"string"}]`
	const types = `"args":` + layout + `,"response":` + layout
	const program = `{"types":{"state":` + layout + `,"commands":{"get":{"key":"field 2",` + types + `},"new":{` + types + `}}}}`
	api, admin := c.httpAddress[3], c.Members[3].Admin
	for _, test := range []struct{ method, url, header, body, want string }{
		{"POST", api + "/increment", "Idempotency-Key:1", `"a"`, "200 4\n"},
		{"POST", c.httpAddress[0] + "/increment", "Idempotency-Key:1", `"a"`, "200 4\n"},
		{"POST", api + "/get", "Accept:text/event-stream", `"a"`, "data: 4\n"},
		{"POST", api + "/get", "Connect-Group:2", `"a"`, `400 {"error":{"code":"WRONGSHARD"`},
		{"POST", api + "/pair", "", `{"from":"a","to":"b"}`, `400 {"error":{"code":"CROSSSLOT"`},
		{"GET", api + "/size", "", "", "200 [1,2]\n"},
		{"GET", api + "/size", "Connect-Group:3", "", "200 2\n"},
		{"GET", api + "/size", "Accept:text/event-stream", "", `400 {"error":{"code":"ALLSHARDS"`},
		{"GET", api + "/openapi.json", "", "", `"type":"array"}}},"description":"The result of each shard.`},
		{"POST", admin + "/v1/upgrade/check", "Content-Type:application/json", program,
			`was the whole argument and is now field 2","the command \"new\" has no key`},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second) // ends the event stream
		defer cancel()
		request, _ := http.NewRequestWithContext(ctx, test.method, "http://"+test.url, strings.NewReader(test.body))
		if name, value, ok := strings.Cut(test.header, ":"); ok {
			request.Header.Set(name, value)
		}
		response, err := c.httpClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(response.Body)
		_ = response.Body.Close()
		if got := fmt.Sprintf("%d %s", response.StatusCode, body); !strings.Contains(got, test.want) {
			t.Errorf("%v: got %s", test, got)
		}
	}
}

func checkRESPRouting(t *testing.T, c *cluster) {
	conn, err := nettest.Dial(t, c.Members[3].Client)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	in := bufio.NewReader(conn)
	for _, test := range []struct{ pipeline, want string }{
		{"get a,get b,get a,increment a,get b,increment b,get a,get b", ":4 :3 :4 :5 :3 :4 :5 :4"},
		{"size,pair a b,wait 1 0", "-ALLSHARDS -CROSSSLOT :1"},
		{"watch a,multi,increment a,exec,get a", "-ERR +OK -ERR -EXECABORT :5"},
		{"select 3,size,get a,get b,select 4,select 0,get b", "+OK :2 :5 -WRONGSHARD -NOGROUP +OK :4"},
		{"subscribe size,subscribe 'get a'", "-ALLSHARDS *3 $9 subscribe $5 get :1 *3 $7 message $5 get $1 5"},
	} {
		fmt.Fprintln(conn, strings.ReplaceAll(test.pipeline, ",", "\n"))
		for want := range strings.FieldsSeq(test.want) { // the first word of each line
			if line, err := in.ReadString('\n'); err != nil || strings.Fields(line)[0] != want {
				t.Fatalf("%s: got %q, %v; want %s", test.pipeline, line, err, want)
			}
		}
	}
}

// keysDialer resolves the address "cluster:1" to target, counts socket writes, and can lose a reply.
type keysDialer struct {
	client.Dialer
	target     atomic.Value
	writes     atomic.Int64
	losesReply atomic.Bool
}

func (d *keysDialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	if address == "cluster:1" {
		address = d.target.Load().(string)
	}
	conn, err := d.Dialer.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return keysConn{conn, d}, nil
}

type keysConn struct {
	net.Conn
	dialer *keysDialer
}

func (c keysConn) Write(b []byte) (int, error) {
	if isProbe := bytes.HasSuffix(b, []byte("leader")); !isProbe { // the client probes while it waits, as during a leader change
		c.dialer.writes.Add(1)
	}
	_, err := c.Conn.Write(withoutExpectations(b))
	return len(b), err
}

// withoutExpectations removes the frames that name the client's cluster. Separately bootstrapped clusters
// can then take the place of one cluster's splits and restores.
func withoutExpectations(written []byte) []byte {
	frames, _ := bytes.CutPrefix(written, wire.AppendPreamble(nil))
	kept := bytes.Clone(written[:len(written)-len(frames)])
	for in := bufio.NewReader(bytes.NewReader(frames)); ; {
		f, err := wire.ReadFrame(in, len(frames))
		if err != nil {
			return kept
		}
		if !f.IsExpectation() {
			kept = wire.AppendFrame(kept, f)
		}
	}
}

func (c keysConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if isLost := c.dialer.losesReply.Swap(false); isLost {
		return 0, io.ErrUnexpectedEOF
	}
	return n, err
}

// One client connects to successive clusters with different shard counts, as after two splits and a restore of the unsharded backup.
func TestClientDiscoversShardCount(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		ctx, dialer := t.Context(), &keysDialer{Dialer: nettest.Dialer(t)}
		remote, _ := client.Open(client.Options{Addresses: []string{"cluster:1"}, Dialer: dialer})
		defer remote.Close()
		for _, count := range []int{0, 2, 4, 0} {
			var c *servertest.Cluster
			if count == 0 {
				c = servertest.Start(t, counterService(), 1)
			} else {
				c = start(t, counterService(), 3, count).Cluster
			}
			dialer.target.Store(c.Members[0].Client)
			wantResult(t, 1)(increment.Call(ctx, remote, "a"))
			wantResult(t, map[int]string{0: "[1]", 2: "[0 1]", 4: "[0 0 0 1]"}[count])(shardSizes(ctx, remote))

			dialer.writes.Store(0)
			wantResult(t, 2)(increment.Call(ctx, remote, "a"))
			if n := dialer.writes.Load(); n != 1 {
				t.Errorf("%d shards: a write took %d requests, want 1", count, n)
			}

			dialer.losesReply.Store(true)
			wantResult(t, 3)(increment.Call(ctx, remote, "a"))
			dialer.losesReply.Store(true) // on a sharded cluster, this is the reply to the lookup
			reply, err := remote.Call(ctx, statemachine.Request{Command: client.Command("increment", "a")})
			wantResult(t, ":4\r\n")(string(reply), err)
			for i := range c.Servers {
				c.Kill(i)
			}
		}
	})
}

func TestKeysAreRequiredAtStartup(t *testing.T) {
	cfg := config.Default()
	cfg.Cluster.ID, cfg.Node = "test", config.Node{ID: 1, Data: t.TempDir()}
	cfg.Shards.Count, cfg.Shards.Replicas, cfg.Shards.DeadAfter = 2, 3, time.Minute
	for id := uint64(1); id <= 3; id++ {
		cfg.Members = append(cfg.Members, config.Member{ID: id, Peer: nettest.Address(t), Client: nettest.Address(t), Admin: nettest.Address(t)})
	}
	for want, service := range map[string]server.Service{
		"command keyless has no key": server.Typed(newCounters, get, statemachine.Write("keyless", keysEchoUser)),
		"requires a typed service":   server.RESPGroups[int](nil, server.Write("set", 3)),
	} {
		if _, err := server.Open(cfg, service, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
