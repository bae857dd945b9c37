package server_test

import (
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// webhooks cannot be loaded while a host contains a space.
type webhooks struct {
	Main   url.URL
	Others []url.URL
	Writes statemachine.Map[int, bool]
}

type webhookHosts struct{ Main, Other string }

var setWebhooks = statemachine.Write("set", func(s *webhooks, _ statemachine.Meta, hosts webhookHosts) (int, error) {
	s.Main, s.Others = url.URL{Scheme: "https", Host: hosts.Main}, []url.URL{{Scheme: "https", Host: hosts.Other}}
	s.Writes.Set(s.Writes.Len(), true)
	return s.Writes.Len(), nil
})

func TestUnloadableValueKeepsTheLogUntilItIsCorrected(t *testing.T) {
	t.Parallel()
	service := server.Typed(func() *webhooks { return new(webhooks) }, setWebhooks)
	for _, storage := range []string{"memory", "disk"} {
		for field, invalid := range map[string]webhookHosts{"Main": {"my host", "a"}, "Others": {"a", "my host"}} {
			t.Run(storage+"/"+field, func(t *testing.T) {
				nettest.Virtual(t, func(t *testing.T) {
					c, writes := servertest.Start(t, service, 1, withStorage(storage)), 0
					set := func(hosts webhookHosts) (report string, snapshotErr error) {
						t.Helper()
						writes++
						if got, err := setWebhooks.Call(t.Context(), c.Servers[0], hosts); got != writes || err != nil {
							t.Fatalf("the state has %d writes, %v; want %d", got, err, writes)
						}
						time.Sleep(5 * time.Second) // virtual time, for the periodic commits
						g := c.Servers[0].Node().Group(1)
						_, snapshotErr = g.Snapshot(t.Context())
						return g.Status().SnapshotError, snapshotErr
					}

					for range 3 {
						if report, err := set(invalid); err == nil || !strings.Contains(report, "webhooks."+field) {
							t.Fatalf("the snapshot returned %v and status %q, want errors that name the field", err, report)
						}
						c.Kill(0)
						c.RestartWith(0, service, withStorage(storage))
					}
					for _, hosts := range []webhookHosts{invalid, {"a", "b"}} {
						if report, err := set(hosts); (err != nil) != (hosts == invalid) || (report != "") != (hosts == invalid) {
							t.Fatalf("with %v, the snapshot returned %v and status %q", hosts, err, report)
						}
					}
				})
			})
		}
	}
}
