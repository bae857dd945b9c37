package client_test

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/statemachine"
)

// wantNoInvitation checks that an error is an unknown outcome whose text has the reason, and does not suggest a second call.
func wantNoInvitation(t *testing.T, err error, reason string) {
	t.Helper()
	if !errors.Is(err, client.ErrUnknown) {
		t.Fatalf("got %v, want ErrUnknown", err)
	}

	text := err.Error()
	isComplete := strings.HasPrefix(text, "client: outcome unknown: ") && strings.Contains(text, reason)
	if !isComplete || regexp.MustCompile(`not applied|not sent|try a`).MatchString(text) {
		t.Errorf("got %q, want an unknown outcome with the reason %q and no advice", text, reason)
	}
}

// The write is applied, its reply is lost, and the retries are rejected.
func TestUnknownOutcomeOmitsTheAdviceOfARejection(t *testing.T) {
	for text, status := range map[string]wire.Status{
		"OVERLOADED too many commands in flight; not applied, try again later":    wire.Overloaded,
		"OVERLOADED too many concurrent authentication attempts; try again later": wire.Overloaded,
		"SESSIONEXPIRED the session has expired; not applied by this attempt":     wire.SessionExpired,
		"UPGRADING node 2 does not support x; not applied, upgrade that node":     wire.Refused,
	} {
		for _, hasOwnSession := range []bool{false, true} {
			nettest.Virtual(t, func(t *testing.T) {
				next := hangUp
				g := newTable(func(_ *table, request wire.Frame, reply *wire.Frame) {
					if request.Kind == wire.Write {
						reply.Status, reply.Payload, next = next, []byte(text), status
					}
				})
				c := open(t, serve(t, g.serve))
				var caller statemachine.Caller = c
				if hasOwnSession {
					session, err := c.OpenSession(t.Context())
					if err != nil {
						t.Fatal(err)
					}
					caller = session
				}

				_, err := caller.Call(t.Context(), command("x"))
				reason, _, _ := strings.Cut(text, ";")
				wantNoInvitation(t, err, reason)
			})
		}
	}
}

// The write is applied, and its node then becomes unreachable.
func TestUnknownOutcomeDoesNotSayNotSent(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		network := &rejectingDialer{Dialer: nettest.Dialer(t)}
		g := newTable(func(_ *table, request wire.Frame, reply *wire.Frame) {
			if request.Kind == wire.Write {
				reply.Status = hangUp
			}
		})
		n := serve(t, g.serve)
		c := openWith(t, client.Options{Addresses: []string{n.address}, Dialer: network})
		session, err := c.OpenSession(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		network.blocked = n.address

		_, err = session.Call(t.Context(), command("x"))
		wantNoInvitation(t, err, syscall.ECONNREFUSED.Error())
	})
}

// The first node announces a rejection. The write is also sent to the second, which applies it and does not reply.
func TestUnknownOutcomeAttributesARejectionToAnotherAttempt(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		g := newTable(func(_ *table, request wire.Frame, reply *wire.Frame) {
			if request.Kind == wire.Write {
				reply.Status = noReply
			}
		})
		overloaded := serve(t, func(number int, request wire.Frame) wire.Frame {
			if request.Kind == wire.Write {
				return wire.Frame{Status: wire.RejectionNotice}
			}
			return g.serve(number, request)
		})
		c := open(t, overloaded, serve(t, g.serve))

		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		_, err := c.Call(ctx, command("x"))
		wantNoInvitation(t, err, "the node rejected another attempt on arrival")
	})
}
