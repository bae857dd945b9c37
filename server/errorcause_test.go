package server_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// blockingService is a counter with a read that runs until the test releases it.
type blockingService struct {
	*server.Server
	add     *statemachine.Command[*int, int, int]
	release chan struct{}
}

func openBlocking(t *testing.T, settings string) (s blockingService, block func()) {
	t.Helper()
	s.release = make(chan struct{})
	s.add = statemachine.Write("add", func(sum *int, _ statemachine.Meta, n int) (int, error) {
		*sum += n
		return *sum, nil
	})
	slow := statemachine.Read("slow", func(*int, struct{}) (int, error) {
		<-s.release
		return 0, nil
	})
	get := statemachine.Read("get", func(sum *int, _ struct{}) (int, error) { return *sum, nil })
	s.Server, _ = open(t, func() server.Service { return server.Typed(func() *int { return new(int) }, s.add, slow, get) }, settings)
	if err := s.WaitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	return s, func() {
		go slow.Call(t.Context(), s, struct{}{})
		synctest.Wait()
	}
}

func expectCanceled(t *testing.T, what string, err error) {
	t.Helper()
	if !errors.Is(err, context.Canceled) || errors.Is(err, node.ErrOverloaded) || node.OutcomeOf(err) != node.NotApplied {
		t.Errorf("%s: %v, want a cancellation that was not applied", what, err)
	}
}

func TestCanceledCallIsNotApplied(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s, _ := openBlocking(t, "")
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := s.add.Call(canceled, s, 1)
		expectCanceled(t, "Call", err)
		_, err = s.add.Start(canceled, s, 1)(t.Context())
		expectCanceled(t, "Start", err)
		if sum, err := s.add.Call(t.Context(), s, 0); sum != 0 || err != nil {
			t.Errorf("the sum is %d, %v, want 0", sum, err)
		}
	})
}

func TestCancellationInAFullGroupIsNotOverload(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s, block := openBlocking(t, "[limits]\ninflight_commands = 1\n")
		defer close(s.release)
		block()
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		_, err := s.add.Call(ctx, s, 1)
		expectCanceled(t, "Call", err)
		if _, err := s.add.Call(t.Context(), s, 1); !errors.Is(err, node.ErrOverloaded) {
			t.Errorf("a call that timed out in the full group: %v, want ErrOverloaded", err)
		}
	})
}

func TestOneSlowCommandIsNotOverload(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s, block := openBlocking(t, "[limits]\nrequest_timeout = \"2s\"\n")
		defer close(s.release)
		block()
		c := dialAt(t, s.ClientAddr().String())
		c.send("get\r\n")
		if line := c.line(); !strings.HasPrefix(line, "-QUEUETIMEOUT ") {
			t.Errorf("read behind a slow command = %q, want QUEUETIMEOUT", line)
		}
	})
}

func TestCloseReturnsWhileAReadRuns(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s, block := openBlocking(t, "")
		block()
		time.AfterFunc(15*time.Second, func() { close(s.release) })
		start := time.Now()
		if err := s.Close(); !errors.Is(err, context.DeadlineExceeded) || time.Since(start) > 10*time.Second {
			t.Errorf("Close returned %v after %v, want a timeout within 10s", err, time.Since(start))
		}
		if err := s.Close(); err != nil {
			t.Errorf("the second Close, during which the read ended: %v", err)
		}
	})
}
