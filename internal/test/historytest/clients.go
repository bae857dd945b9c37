package historytest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/statemachine"
)

// requestTimeout limits HTTP, Redis and in-process writes. It exceeds the servers' own timeout.
const requestTimeout = 15 * time.Second

// startClients runs the load until ctx is done. Operations in flight then run to completion.
func (r *run) startClients(ctx context.Context, usesLeases bool) {
	repeat := func(meanPause time.Duration, operation func()) {
		r.load.Go(func() {
			for ctx.Err() == nil {
				operation()
				time.Sleep(time.Millisecond + rand.N(2*meanPause))
			}
		})
	}
	for _, key := range keys {
		c := r.newClient()
		repeat(80*time.Millisecond, func() { r.call(c, randomKey(), rand.N(2*memnet.MTU), randomTimeout()) })
		repeat(200*time.Millisecond, func() { r.startSeveral(c) })
		repeat(50*time.Millisecond, func() { r.read("read", c) })
		repeat(100*time.Millisecond, func() { r.watch(ctx, c, key) })
		if usesLeases {
			repeat(50*time.Millisecond, func() { r.read("lease read", c.Group(1).At(client.Lease)) })
		}
	}
	web := &http.Client{Transport: &http.Transport{DialContext: r.network.DialContext}, Timeout: requestTimeout}
	r.t.Cleanup(web.CloseIdleConnections)
	for i, m := range r.cluster.Members {
		for range 2 { // so that ReadIndex rounds overlap
			repeat(80*time.Millisecond, func() { r.read("in-process read", r.nodes[i].server.Load()) })
		}
		repeat(450*time.Millisecond, func() { r.post(web, m.HTTP, false) })
		repeat(225*time.Millisecond, func() { r.post(web, m.HTTP, true) })
		repeat(500*time.Millisecond, func() { r.redisPipeline(m.Client, pipeline{randomKey(), 5, 200 * time.Millisecond}) })
		for kind := range leaderWrites {
			repeat(250*time.Millisecond, func() { r.writeAsLeader(i, kind) })
		}
	}
}

func (r *run) newClient() *client.Client { return r.cluster.Client(r.network) }

func randomKey() string { return keys[rand.N(len(keys))] }

// randomTimeout returns a timeout that may end before, during or after a failover.
func randomTimeout() time.Duration {
	return []time.Duration{300 * time.Millisecond, time.Second, 10 * time.Second}[rand.N(3)]
}

func (r *run) read(kind string, c statemachine.Caller) {
	ctx, cancel := context.WithTimeout(r.t.Context(), 400*time.Millisecond)
	defer cancel()
	op := r.history.startRead(kind, randomKey())
	result, err := get.Call(ctx, c, op.key)
	r.history.finish(op, result, err)
}

// watch watches a counter. The first value must be linearizable, and later values must not decrease.
func (r *run) watch(ctx context.Context, c *client.Client, key string) {
	op := r.history.startRead("watch", key)
	for result, err := range get.Watch(ctx, c, key) {
		r.history.finish(op, result, err)
		if err == nil {
			op.atLeast = result
		}
	}
}

func (r *run) call(c *client.Client, key string, padding int, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(r.t.Context(), timeout)
	defer cancel()
	op := r.history.startWrite("Call", key)
	result, err := increment.Call(ctx, c, incrementArgs{Key: key, ID: op.id, Padding: strings.Repeat("x", padding)})
	r.history.finish(op, result, err)
}

// startSeveral starts concurrent writes, and waits for them late and in random order.
func (r *run) startSeveral(c *client.Client) {
	ctx, cancel := context.WithTimeout(r.t.Context(), randomTimeout())
	defer cancel()
	waits := map[*operation]func(context.Context) (int, error){}
	for range 4 {
		op := r.history.startWrite("Start", randomKey())
		waits[op] = increment.Start(ctx, c, incrementArgs{Key: op.key, ID: op.id})
	}
	time.Sleep(rand.N(200 * time.Millisecond))
	for op, wait := range waits {
		result, err := wait(ctx)
		r.history.finish(op, result, err)
	}
}

// post writes over HTTP. With an idempotency key, the server retries the write.
func (r *run) post(web *http.Client, address string, isKeyed bool) {
	op := r.history.startWrite("HTTP write", randomKey())
	// NopCloser prevents net/http from rewinding the body and repeating the request.
	body := io.NopCloser(strings.NewReader(fmt.Sprintf(`{"key":%q,"id":%d}`, op.key, op.id)))
	request, _ := http.NewRequest(http.MethodPost, "http://"+address+"/increment", body) // the URL is valid
	if isKeyed {
		op.kind = "keyed HTTP write"
		request.Header.Set("Idempotency-Key", strconv.Itoa(op.id))
	}
	result, err := httpResult(web, request)
	r.history.finish(op, result, err)
}

func httpResult(web *http.Client, request *http.Request) (int, error) {
	response, err := web.Do(request)
	if err != nil {
		return 0, client.ErrUnknown
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	switch {
	case err != nil, response.StatusCode == http.StatusGatewayTimeout:
		return 0, client.ErrUnknown
	case response.StatusCode != http.StatusOK:
		return 0, errors.New(string(body))
	}
	return strconv.Atoi(strings.TrimSpace(string(body)))
}
