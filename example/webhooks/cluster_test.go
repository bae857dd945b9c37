package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/example/webhooks/webhooks"
	"github.com/connectraft/connect/internal/shard"
	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
	"github.com/connectraft/connect/statemachine"
)

func TestMain(m *testing.M) {
	proctest.RunMainIfChild(main)
	proctest.Main(m)
}

const (
	shards = 2
	events = 12
	// secret is the password of all tenants, and the token of the nodes.
	secret = "a-secret-of-these-tests"
)

// There are more tenants than shards, so at least two tenants share a shard.
var tenants = []string{"ann", "bob", "eve"}

// receiver serves the endpoints /TENANT/ok and /TENANT/broken. The latter redirects until isRepaired is set.
type receiver struct {
	isRepaired atomic.Bool
	rejected   sync.Map // a bool for each deliveryID
	// released is the last event number that gets a response. Later events block until it increases or their sender disconnects.
	released atomic.Int64

	mu       sync.Mutex
	attempts map[string]int      // by deliveryID
	accepted map[string][]string // the bodies by path, without duplicates
}

func (rc *receiver) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		panic(http.ErrAbortHandler) // the sender was killed
	}
	if strings.HasSuffix(r.URL.Path, "/broken") && rc.rejects(r) {
		http.Redirect(w, r, "ok", http.StatusTemporaryRedirect)
		return
	}
	event, _ := strconv.ParseInt(r.Header.Get("Webhook-Event"), 10, 64)
	if !rc.accept(r, event, string(body)) {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	_ = waittest.Until(func() string { return "" }, func() bool { return event <= rc.released.Load() || r.Context().Err() != nil })
}

// rejects reports whether a delivery was first attempted before the repair, so that its late duplicates are rejected too.
func (rc *receiver) rejects(r *http.Request) bool {
	isRejected, _ := rc.rejected.LoadOrStore(deliveryID(r), !rc.isRepaired.Load())
	return isRejected.(bool)
}

// accept records a delivery once. It fails the first attempt of event 2, which later events must not overtake.
func (rc *receiver) accept(r *http.Request, event int64, body string) bool {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	needed := 1
	if event == 2 {
		needed = 2
	}
	id := deliveryID(r)
	rc.attempts[id]++
	if rc.attempts[id] == needed {
		rc.accepted[r.URL.Path] = append(rc.accepted[r.URL.Path], body)
	}
	return rc.attempts[id] >= needed
}

func (rc *receiver) bodies(path string) []string {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	return slices.Clone(rc.accepted[path])
}

func deliveryID(r *http.Request) string { return r.URL.Path + " " + r.Header.Get("Idempotency-Key") }

// withToken authenticates requests to the admin port.
type withToken struct{}

func (withToken) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+secret)
	return http.DefaultTransport.RoundTrip(r)
}

// cluster is three processes with users and shards, a client for each tenant, and a receiver.
type cluster struct {
	*proctest.Cluster
	t        *testing.T
	clients  map[string]*client.Client
	receiver *receiver
	url      string // the receiver's base URL
}

func start(t *testing.T, storage string) *cluster {
	c := &cluster{t: t, clients: map[string]*client.Client{}}
	c.receiver = &receiver{attempts: map[string]int{}, accepted: map[string][]string{}}
	mock := httptest.NewServer(c.receiver)
	t.Cleanup(mock.Close)
	c.url = mock.URL

	users := "[[user]]\nname = \"nodes\"\nrole = \"read\"\ntoken = \"env:CONNECT_TOKEN\"\n"
	for _, tenant := range tenants {
		users += fmt.Sprintf("[[user]]\nname = %q\nrole = \"tenant\"\npassword = \"env:CONNECT_TOKEN\"\n", tenant)
	}
	usersFile := filepath.Join(t.TempDir(), "users.toml")
	c.must(os.WriteFile(usersFile, []byte(users), 0o600))

	var nodes []harness.Member
	var addresses []string
	for range 3 {
		a := porttest.Addresses(t, 4)
		nodes = append(nodes, harness.Member{Client: a[0], Peer: a[1], Admin: a[2], HTTP: a[3]})
		addresses = append(addresses, a[0])
	}
	const config = "[access]\nusers = %q\n[shards]\ncount = %d\n[state]\nstorage = %q\n[raft]\ntick = \"20ms\"\n"
	c.Cluster = proctest.NewWith(t, proctest.Self(t), "webhooks", nodes, fmt.Sprintf(config, usersFile, shards, storage))
	c.Args = []string{"-allow-private"}
	for _, n := range c.Nodes {
		n.AdminTransport = withToken{}
	}
	c.StartAll()
	c.Ready()
	for _, tenant := range tenants {
		caller, err := client.Open(client.Options{Addresses: addresses, User: tenant, Password: secret, Timeout: waittest.Max})
		c.must(err)
		t.Cleanup(func() { _ = caller.Close() })
		c.clients[tenant] = caller
	}
	return c
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// bodiesOf returns the bodies of a tenant's events, in order.
func bodiesOf(tenant string) (bodies []string) {
	for i := range events {
		bodies = append(bodies, fmt.Sprint(tenant, i+1))
	}
	return bodies
}

// publish sends a tenant's events over HTTP. All tenants and all calls use the same idempotency keys.
func (c *cluster) publish(tenant string) {
	for i, body := range bodiesOf(tenant) {
		var number []byte
		c.Await("the event is published", func() bool {
			args := strings.NewReader(fmt.Sprintf(`{"body":%q}`, body))
			request, err := http.NewRequestWithContext(c.t.Context(), "POST", "http://"+c.Nodes[i%3].HTTP+"/publish", args)
			c.must(err)
			request.SetBasicAuth(tenant, secret)
			request.Header.Set("Idempotency-Key", fmt.Sprint("key", i))
			response, err := http.DefaultClient.Do(request)
			if err != nil {
				return false
			}
			defer response.Body.Close()
			number, err = io.ReadAll(response.Body)
			return err == nil && response.StatusCode < 500 && response.StatusCode != http.StatusTooManyRequests
		})
		if string(number) != fmt.Sprintln(i+1) {
			c.t.Fatalf("publish %s: got %q, want %d", body, number, i+1)
		}
	}
}

// killDuring kills and restarts the leader of a tenant's shard, while the receiver delays its response to an event.
func (c *cluster) killDuring(tenant string, event int) {
	c.receiver.released.Store(int64(event - 1))
	c.Await("the delivery is in flight", func() bool { return len(c.receiver.bodies("/"+tenant+"/ok")) >= event })
	var leader *proctest.Node
	c.Await("the shard has a leader", func() bool {
		for _, n := range c.Nodes {
			for _, g := range n.Report().Groups {
				if g.Group == shard.Group(shard.Slot(tenant), shards) && g.Role == "leader" {
					leader = n
				}
			}
		}
		return leader != nil
	})
	c.Kill(leader)
	c.StartAll()
	c.Ready()
}

type feed = statemachine.FeedReader[*webhooks.State, webhooks.Delivery]

// expectFeed reads a feed after a cursor. For each outcome, it expects all of the tenant's events once and in order, and nothing
// else. An outcome is "ENDPOINT:ERROR". It returns the last cursor.
func (c *cluster) expectFeed(f *feed, tenant string, after statemachine.Cursor, outcomes ...string) statemachine.Cursor {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), waittest.Max)
	defer cancel()
	got, missing := map[string][]string{}, events*len(outcomes)
	for page, err := range f.Pages(ctx, c.clients[tenant], statemachine.FeedArgs{Topic: tenant, After: after}) {
		c.must(err)
		for _, e := range page.Events {
			outcome := strings.TrimPrefix(e.Data.URL, c.url+"/"+tenant+"/") + ":" + e.Data.Error
			got[outcome] = append(got[outcome], e.Data.Body)
		}
		after = page.Cursor
		missing -= len(page.Events)
		if missing <= 0 {
			break
		}
	}
	isWrong := func(outcome string) bool { return !slices.Equal(got[outcome], bodiesOf(tenant)) }
	if missing != 0 || slices.ContainsFunc(outcomes, isWrong) {
		c.t.Fatalf("feed of %s: got %q, want all events for %q", tenant, got, outcomes)
	}
	return after
}

func TestLeaderKills(t *testing.T) {
	t.Setenv("CONNECT_TOKEN", secret)
	for _, storage := range []string{"memory", "disk"} {
		t.Run(storage, func(t *testing.T) {
			t.Parallel()
			testLeaderKills(t, start(t, storage))
		})
	}
}

// testLeaderKills checks ordered delivery, tenant isolation and dead-letter replay across leader kills.
// Every tenant passes the name "ann" in its arguments, which the nodes must ignore.
func testLeaderKills(t *testing.T, c *cluster) {
	for tenant, caller := range c.clients {
		endpoints := []string{c.url + "/" + tenant + "/ok", c.url + "/" + tenant + "/broken"}
		_, err := webhooks.Register.Call(t.Context(), caller, webhooks.RegisterArgs{Tenant: "ann", Endpoints: endpoints})
		c.must(err)
		c.publish(tenant)
	}
	c.killDuring("ann", 4)
	c.killDuring("bob", 8)
	c.receiver.released.Store(events)

	cursors := map[string]statemachine.Cursor{}
	for _, tenant := range tenants {
		c.publish(tenant) // duplicates
		cursors[tenant] = c.expectFeed(webhooks.Results, tenant, "", "ok:", "broken:status 307")
		c.expectFeed(webhooks.Dead, tenant, "", "broken:status 307")
	}
	for _, f := range []*feed{webhooks.Results, webhooks.Dead} {
		page, err := f.Call(t.Context(), c.clients["eve"], statemachine.FeedArgs{Topic: "ann", User: "ann"})
		if !errors.Is(err, webhooks.ErrTopic) {
			t.Errorf("another tenant's feed: got %v, %v, want ErrTopic", page, err)
		}
	}

	c.receiver.isRepaired.Store(true)
	for tenant, caller := range c.clients {
		if queued, err := webhooks.Replay.Call(t.Context(), caller, webhooks.ReplayArgs{Tenant: "ann"}); err != nil || queued != events {
			t.Fatalf("replay of %s: got %d, %v, want %d", tenant, queued, err, events)
		}
	}
	for _, tenant := range tenants {
		c.expectFeed(webhooks.Results, tenant, cursors[tenant], "broken:")
		c.expectFeed(webhooks.Dead, tenant, "")
		for _, path := range []string{"/" + tenant + "/ok", "/" + tenant + "/broken"} {
			if got := c.receiver.bodies(path); !slices.Equal(got, bodiesOf(tenant)) {
				t.Errorf("%s received %q, want %q", path, got, bodiesOf(tenant))
			}
		}
	}
}
