package everything

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/torture/everything/testdata/ledger"
	"github.com/connectraft/connect/internal/test/waittest"
	"github.com/connectraft/connect/statemachine"
)

const (
	// pace is the pause between two requests of a client. It bounds the size of the state, and no check depends on it.
	pace = 25 * time.Millisecond
	// distant is the delay of timers that must still be pending at the end.
	distant = 24 * time.Hour
)

// accounts are shared by all writers, and cover all shards.
var accounts = []string{"a", "b", "c", "d", "e", "f", "g", "h"}

func (r *run) clientOptions() client.Options {
	options := client.Options{TLS: r.tls, Timeout: waittest.Max}
	for _, n := range r.cluster.Nodes {
		options.Addresses = append(options.Addresses, n.Client)
	}
	return options
}

func (r *run) openClient(user string) *client.Client {
	options := r.clientOptions()
	options.User, options.Password = user, password(user)
	c, err := client.Open(options)
	must(r.t, err)
	return c
}

// response is an HTTP response. Its status is 0 if the connection has failed.
type response struct {
	status int
	header http.Header
	body   string
}

// isTransient reports whether the documentation advises a retry.
func (r response) isTransient() bool {
	return slices.Contains([]int{0, http.StatusTooManyRequests, http.StatusServiceUnavailable, http.StatusGatewayTimeout}, r.status)
}

// post sends a command to a random node, which may be down or not a member.
func (r *run) post(ctx context.Context, user, command string, args any, header http.Header) response {
	return r.postTo(ctx, r.cluster.Nodes[rand.IntN(len(r.cluster.Nodes))], user, command, args, header)
}

func (r *run) postTo(ctx context.Context, n *proctest.Node, user, command string, args any, header http.Header) response {
	body, err := json.Marshal(args)
	if err != nil {
		panic(err)
	}
	request, err := http.NewRequestWithContext(ctx, "POST", "https://"+n.HTTP+"/"+command, strings.NewReader(string(body)))
	if err != nil {
		panic(err)
	}
	if header != nil {
		request.Header = header.Clone()
	}
	request.Header.Set("Authorization", "Bearer "+r.bearerToken(user))
	got, err := r.http.Do(request)
	if err != nil {
		return response{body: err.Error()}
	}
	defer got.Body.Close()
	if body, err = io.ReadAll(got.Body); err != nil {
		return response{body: err.Error()}
	}
	return response{got.StatusCode, got.Header, strings.TrimSpace(string(body))}
}

// postWithRetries repeats post while the response is transient, until ctx ends.
func (r *run) postWithRetries(ctx context.Context, user, command string, args any, header http.Header) response {
	for {
		got := r.post(ctx, user, command, args, header)
		if !got.isTransient() || ctx.Err() != nil {
			return got
		}
		time.Sleep(pace)
	}
}

// number returns the result of a command that responds with an integer.
func (r response) number() (int, error) {
	if r.status != http.StatusOK {
		return 0, fmt.Errorf("status %d: %s", r.status, r.body)
	}
	return strconv.Atoi(r.body)
}

// writer appends entries as one user, one at a time. It retries each until it is acknowledged, so no outcome stays unknown.
type writer struct {
	name, user string
	client     *client.Client // nil if the writer uses HTTP with idempotency keys
	random     *rand.Rand
	count      atomic.Int64 // acknowledged writes
	done       atomic.Bool
}

func (r *run) startWriters() {
	for _, user := range []string{"ann", "bob", "eve"} {
		c := r.openClient(user)
		r.writers = append(r.writers, &writer{name: user + "-go", user: user, client: c}, &writer{name: user + "-http", user: user})
	}
	for i, w := range r.writers {
		w.random = rand.New(rand.NewPCG(*seed, uint64(1+i)))
		r.load.Go(func() {
			defer w.done.Store(true)
			if w.client != nil {
				defer w.client.Close()
			}
			if err := r.writeUntilStopped(w); err != nil && r.t.Context().Err() == nil {
				r.t.Errorf("writer %s: %v", w.name, err)
			}
		})
	}
}

func (r *run) writeUntilStopped(w *writer) error {
	var sent []*write
	for ; !r.stopping.Load(); time.Sleep(pace) {
		next := &write{minVersion: int(r.minVersion.Load()), args: ledger.AppendArgs{
			Account: accounts[w.random.IntN(len(accounts))],
			ID:      fmt.Sprint(w.name, "-", len(sent)),
			Delay:   time.Duration(w.random.Int64N(int64(2 * time.Second))),
			User:    w.user,
		}}
		next.isPublished = r.publishing.Load() && len(sent)%2 == 0
		if w.random.IntN(20) == 0 {
			next.args.Delay = distant
		}
		if w.client == nil {
			next.key = fmt.Sprint("key-", len(sent)) // all users choose the same keys
		}
		if err := r.send(w.client, next); err != nil {
			return err
		}
		next.maxVersion = int(r.maxVersion.Load())
		sent = append(sent, next)
		r.mu.Lock()
		r.history.writes = append(r.history.writes, next)
		r.mu.Unlock()
		w.count.Add(1)

		if w.client == nil && w.random.IntN(4) == 0 {
			if err := r.send(nil, sent[w.random.IntN(len(sent))]); err != nil {
				return err
			}
		}
	}
	return nil
}

// send sends a write through c, or over HTTP if c is nil, and records the response.
func (r *run) send(c *client.Client, w *write) (err error) {
	// The node must replace this user with the authenticated one.
	args, position := w.args, 0
	args.User = "forged"
	command, name := ledger.Append, "append"
	if w.isPublished {
		command, name = ledger.Publish, "publish"
	}
	if c != nil {
		position, err = command.Call(r.t.Context(), c, args)
	} else {
		body := map[string]string{"account": args.Account, "id": args.ID, "delay": args.Delay.String(), "user": args.User}
		position, err = r.postWithRetries(r.t.Context(), w.args.User, name, body, http.Header{"Idempotency-Key": {w.key}}).number()
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", args.ID, err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	w.responses = append(w.responses, position)
	return nil
}

// awaitWrites waits until each running writer has started and completed another write.
func (r *run) awaitWrites() {
	r.t.Helper()
	var targets []int64
	for _, w := range r.writers {
		targets = append(targets, w.count.Load()+2)
	}
	for i, w := range r.writers {
		r.await("writer "+w.name+" makes progress", func() bool { return w.count.Load() >= targets[i] || w.done.Load() })
	}
}

func (r *run) stopWriters() {
	r.stopping.Store(true)
	for _, w := range r.writers {
		r.await("writer "+w.name+" completes its last write", w.done.Load)
	}
}

// repeatKeyedWrites sends about 20 of the writes with an idempotency key again.
func (r *run) repeatKeyedWrites() {
	keyed := slices.DeleteFunc(slices.Clone(r.history.writes), func(w *write) bool { return w.key == "" })
	var done atomic.Bool
	r.load.Go(func() {
		defer done.Store(true)
		for i := 0; i < len(keyed); i += 1 + len(keyed)/20 {
			if err := r.send(nil, keyed[i]); err != nil {
				r.t.Error(err)
				return
			}
		}
	})
	r.await("the keyed writes are repeated", done.Load)
}

// startWatchers watches each account, alternately with the Go client and by long polling.
func (r *run) startWatchers() {
	var ctx context.Context
	ctx, r.cancelWatches = context.WithCancel(r.t.Context())
	for i, account := range accounts {
		w := &watch{account: account}
		r.history.watches = append(r.history.watches, w)
		observe := func(count int) {
			r.mu.Lock()
			defer r.mu.Unlock()
			w.counts = append(w.counts, count)
		}
		var c *client.Client
		if i%2 == 0 {
			c = r.openClient("reader")
		}
		r.load.Go(func() {
			var err error
			if c != nil {
				defer c.Close()
				err = watchWithClient(ctx, c, account, observe)
			} else {
				err = r.longPoll(ctx, account, observe)
			}
			if ctx.Err() == nil {
				r.t.Errorf("the watch of account %s has ended: %v", account, err)
			}
		})
	}
}

func watchWithClient(ctx context.Context, c *client.Client, account string, observe func(int)) error {
	for count, err := range ledger.Count.Watch(ctx, c, account) {
		if err == nil {
			observe(count)
		} else if !errors.Is(err, statemachine.ErrUnconfirmed) {
			return err
		}
	}
	return nil
}

func (r *run) longPoll(ctx context.Context, account string, observe func(int)) error {
	for id := ""; ; time.Sleep(pace) {
		got := r.postWithRetries(ctx, "reader", "count", account, http.Header{"Connect-After": {id}})
		id = got.header.Get("Connect-Id")
		if got.status == http.StatusNoContent {
			continue
		}
		count, err := got.number()
		if err != nil {
			return err
		}
		if got.header.Get("Connect-Anew") != "" {
			return statemachine.ErrHistoryReset
		}
		observe(count)
	}
}

// stopWatchers waits until each watcher has seen all writes. The writers must have stopped.
func (r *run) stopWatchers() {
	counts := r.history.writesByAccount()
	for _, w := range r.history.watches {
		r.await("the watch of account "+w.account+" reaches the final value", func() bool {
			r.mu.Lock()
			defer r.mu.Unlock()
			return w.last() >= counts[w.account]
		})
	}
	r.cancelWatches()
}

// startReceiver starts the HTTP server that effects call, and returns its URL. Each attempt gets a unique receipt. Every tenth attempt
// fails after it is recorded, to simulate a lost response.
func (r *run) startReceiver() string {
	r.history.deliveries = map[string][]delivery{}
	attempts := 0
	mux := http.NewServeMux()
	mux.HandleFunc("/dispatch", r.receiveOrdered)
	mux.HandleFunc("/notify", func(w http.ResponseWriter, request *http.Request) {
		r.mu.Lock()
		defer r.mu.Unlock()
		attempts++
		id, d := request.FormValue("id"), delivery{key: request.FormValue("key")}
		if attempts%10 == 0 {
			w.WriteHeader(http.StatusServiceUnavailable)
		} else {
			d.receipt = fmt.Sprint("receipt-", attempts)
			_, _ = io.WriteString(w, d.receipt) // the node may have been killed
		}
		r.history.deliveries[id] = append(r.history.deliveries[id], d)
	})
	receiver := httptest.NewServer(mux)
	r.t.Cleanup(receiver.Close)
	return receiver.URL
}

// awaitTimersAndEffects waits until only the distant timers are pending. The writers must have stopped.
func (r *run) awaitTimersAndEffects() {
	c := r.openClient("reader")
	defer c.Close()
	r.await("all due timers have fired, and all effects have results", func() bool {
		sizes := r.readSizes(c)
		return sizes.Deadlines <= r.history.distantTimers() && sizes.Notices == 0 && r.readQueued(c) == 0
	})
}

// readSizes returns the sums over all shards.
func (r *run) readSizes(c *client.Client) (sum ledger.Sizes) {
	for sizes, err := range ledger.Size.Each(r.t.Context(), c, struct{}{}) {
		must(r.t, err)
		sum.Deadlines += sizes.Deadlines
		sum.Notices += sizes.Notices
		sum.Ballast += sizes.Ballast
	}
	return sum
}

func (r *run) readState() state {
	c := r.openClient("reader")
	defer c.Close()
	s := state{sizes: r.readSizes(c), entries: map[string]ledger.Entry{}, counts: map[string]int{}}
	for entries, err := range ledger.Entries.Each(r.t.Context(), c, struct{}{}) {
		must(r.t, err)
		for id, e := range entries {
			if _, exists := s.entries[id]; exists {
				r.t.Errorf("entry %s is in two shards", id)
			}
			s.entries[id] = e
		}
	}
	for _, account := range accounts {
		count, err := ledger.Count.Call(r.t.Context(), c, account)
		must(r.t, err)
		s.counts[account] = count
	}
	s.dispatches, s.feed = r.readDispatches(c), r.readFeed()
	r.checkIndex(c, s.dispatches)
	r.checkPages(c, s.dispatches)
	return s
}
