package server_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

type subscriptions struct {
	Due         statemachine.Map[int, time.Time]
	Paid, Shown *int
	Invoices    []int
	Open        *int
}

// paySubscription adds a month. With keepsOpen, it also stores a pointer into a slice.
var paySubscription = statemachine.Write("pay", func(s *subscriptions, _ statemachine.Meta, keepsOpen bool) (string, error) {
	if s.Paid == nil {
		berlin, err := time.LoadLocation("Europe/Berlin")
		if err != nil {
			return "", err
		}
		s.Due.Set(0, time.Date(2027, time.February, 1, 0, 0, 0, 0, berlin))
		s.Paid = new(int)
		s.Shown = s.Paid
	}
	*s.Paid++
	s.Due.Set(0, s.Due.At(0).AddDate(0, 1, 0))
	s.Invoices, s.Open = append(s.Invoices, *s.Paid), nil
	if keepsOpen {
		s.Open = &s.Invoices[0]
	}
	return fmt.Sprint(*s.Shown, s.Due.At(0)), nil
})

func TestRestartKeepsZonesAndSharing(t *testing.T) {
	t.Parallel()
	service := server.Typed(func() *subscriptions { return new(subscriptions) }, paySubscription)
	for _, storage := range []string{"memory", "disk"} {
		t.Run(storage, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				c := servertest.Start(t, service, 1, withStorage(storage))
				for i, want := range []string{
					"1 2027-03-01 00:00:00 +0100 CET", "2 2027-04-01 00:00:00 +0200 CEST", "3 2027-05-01 00:00:00 +0200 CEST",
				} {
					keepsOpen := i == 1
					if got, err := paySubscription.Call(t.Context(), c.Servers[0], keepsOpen); got != want || err != nil {
						t.Fatalf("got %q (%v), want %q", got, err, want)
					}

					g := c.Servers[0].Node().Group(1)
					_, err := g.Snapshot(t.Context())
					report := g.Status().SnapshotError
					if (err != nil) != keepsOpen || strings.Contains(report, "subscriptions.Open has a pointer") != keepsOpen {
						t.Fatalf("after payment %d, the snapshot returned %v, and status %q", i+1, err, report)
					}
					c.Kill(0)
					c.RestartWith(0, service, withStorage(storage))
				}
			})
		})
	}
}
