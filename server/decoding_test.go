package server_test

import (
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// decodingProbe pauses requests in Validate, where their decoded arguments are in memory.
var decodingProbe struct {
	entered atomic.Int32
	proceed chan struct{}
}

type probedArgs struct {
	Text  string
	Items [][1 << 10]int // a byte of input could take 8 KiB, so the estimate reaches its maximum
}

func (a probedArgs) Validate() error {
	if len(a.Text) > 10 && decodingProbe.proceed != nil {
		decodingProbe.entered.Add(1)
		<-decodingProbe.proceed
	}
	return nil
}

func TestLargeRequestsOfAllProtocolsShareTheDecodingBudget(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		length := statemachine.Read("length", func(_ *int, a probedArgs) (int, error) { return len(a.Text), nil })
		cfg := anyPort(t)
		cfg.Limits.RequestTimeout = time.Second
		s := openWith(t, cfg, server.Typed(func() *int { return new(int) }, length), server.Options{})
		text := strings.Repeat("x", 200_000)
		decodingProbe.proceed = nil
		read, _ := length.With(probedArgs{Text: text})
		decodingProbe.proceed = make(chan struct{})
		decodingProbe.entered.Store(0)

		web := newWebUser(t, s, nil, "Content-Encoding: gzip")
		response := web.start("POST", "/length", gzipped(`{"text":"`+text+`"}`))
		settle() // this request is decoded first
		web.start("POST", "/length", `{"text":"`+text+`"}`)().expect(503, "OVERLOADED")
		redis := dialAt(t, s.ClientAddr().String())
		redis.send("*2\r\n$6\r\nlength\r\n$200000\r\n" + text + "\r\n")
		binary, done := frames(t, s.ClientAddr().String()), make(chan wire.Frame)
		go func() { done <- binary.do(wire.Frame{ID: 1, Kind: wire.Read, Payload: read.Command}) }()
		settle()

		web.start("POST", "/length", `{"text":"small","items":[]}`)().expect(200, "5")
		for want := int32(1); want <= 3; want++ {
			synctest.Wait()
			if got := decodingProbe.entered.Load(); got != want {
				t.Errorf("%d large requests have been decoded, want %d", got, want)
			}
			decodingProbe.proceed <- struct{}{}
		}
		response().expect(200, "200000")
		redis.expect("", ":200000")
		if reply := <-done; reply.Status != wire.OK {
			t.Errorf("the binary request failed: %s", reply.Payload)
		}
	})
}

// Without a quorum, decompressed commands wait in their HTTP handlers. They must count toward the memory budget until they fail.
func TestWaitingHTTPCommandsKeepTheirMemoryReserved(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		configs := threeConfigs(t)
		cfg := configs[0]
		cfg.Members[0].HTTP = nettest.Address(t)
		for _, c := range configs {
			c.Limits.Command, c.Limits.InflightBytes = 128<<10, 1<<20 // a budget of 12 commands
		}
		length := statemachine.Read("length", func(_ *int, text string) (int, error) { return len(text), nil })
		servers := serveAll(t, configs, func() server.Service { return server.Typed(func() *int { return new(int) }, length) })
		closeServer(t, servers[1])
		closeServer(t, servers[2])
		web, body := newWebUser(t, servers[0], nil, "Content-Encoding: gzip"), gzipped(`"`+strings.Repeat("x", 127<<10)+`"`)
		for round := range 2 { // the second round checks that the memory was released
			var responses []func() webResponse
			for range 20 {
				responses = append(responses, web.start("POST", "/length", body))
			}
			rejected := 0
			for _, response := range responses {
				if text, _ := io.ReadAll(response().lines); strings.Contains(string(text), "too many large commands") {
					rejected++
				}
			}
			if rejected != 8 {
				t.Errorf("round %d: %d of 20 requests were rejected, want 8", round, rejected)
			}
		}
	})
}
