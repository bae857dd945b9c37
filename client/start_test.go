package client_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/statemachine"
)

// One goroutine can start more requests than the in-flight limit, and wait for the responses afterwards.
func TestStartBeyondInflightLimit(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		n := serve(t, echo)
		c := openWith(t, client.Options{Addresses: []string{n.address}, Inflight: 4, Timeout: waitMax, AtMostOnce: true})
		ctx, cancel := context.WithTimeout(t.Context(), waitMax)
		defer cancel()
		var started []statemachine.Pending
		for range 20 {
			started = append(started, c.Start(ctx, statemachine.Request{Command: []byte("x")}))
		}
		for i, p := range started {
			if response, err := p.Wait(ctx); err != nil || string(response) != "x" {
				t.Fatalf("request %d: %q, %v", i+1, response, err)
			}
		}
	})
}

// If the caller never calls Wait, the session's window fills up, and Start fails with an error that explains this.
func TestStartFailsWhenSessionWindowIsFull(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		s, _ := openSession(t, 1, echo)
		var first statemachine.Pending
		for range 1024 {
			if p := s.Start(t.Context(), statemachine.Request{Command: []byte("x")}); first == nil {
				first = p
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		defer cancel()
		_, err := s.Start(ctx, statemachine.Request{Command: []byte("x")}).Wait(t.Context())
		if !errors.Is(err, client.ErrUnavailable) || !strings.Contains(err.Error(), "call Wait on the oldest write") {
			t.Errorf("Wait = %v, want ErrUnavailable with advice to call Wait", err)
		}
		if _, err := first.Wait(t.Context()); err != nil {
			t.Error(err)
		}
		if _, err := s.Start(t.Context(), statemachine.Request{Command: []byte("x")}).Wait(t.Context()); err != nil {
			t.Errorf("write after the window advanced: %v", err)
		}
	})
}

// A second Wait fails, whether the first one returned a response or was canceled.
func TestSecondWaitFails(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		held := make(chan struct{})
		table := &sessions{answer: func(number int, request wire.Frame) wire.Frame {
			if string(request.Payload) == "late" {
				<-held
			}
			return echo(number, request)
		}}
		c := open(t, serve(t, table.serve))
		for _, text := range []string{"soon", "late"} {
			p := c.Start(t.Context(), statemachine.Request{Command: []byte(text)})
			ctx, cancel := context.WithCancel(t.Context())
			if text == "late" {
				cancel()
			}
			_, err := p.Wait(ctx)
			cancel()
			if (err == nil) != (text == "soon") {
				t.Errorf("%s: %v", text, err)
			}
			if _, err := p.Wait(t.Context()); !errors.Is(err, client.ErrUnknown) || !strings.Contains(err.Error(), "already called") {
				t.Errorf("%s: second Wait = %v, want ErrUnknown because Wait was already called", text, err)
			}
		}
		close(held)
	})
}
