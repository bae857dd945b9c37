package internal_test

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/server/internal/testdata/board"
	"github.com/connectraft/connect/statemachine"
)

// formatsAt returns the formats that the node at the given admin address reports.
func formatsAt(t *testing.T, address string) *admin.Formats {
	t.Helper()
	client := http.Client{Transport: &http.Transport{DialContext: nettest.Dialer(t).DialContext, DisableKeepAlives: true}}
	response, err := client.Get("http://" + address + "/v1/status")
	must(t, err)
	var status admin.Status
	must(t, json.NewDecoder(response.Body).Decode(&status))
	must(t, response.Body.Close())
	return status.Formats
}

// wantFormat checks the format level that the data of each node needs.
func wantFormat(t *testing.T, c *servertest.Cluster, want int) {
	t.Helper()
	settle()
	for _, m := range c.Members {
		if got := formatsAt(t, m.Admin).Used; got != want {
			t.Fatalf("the data of member %d needs format level %d, want %d", m.ID, got, want)
		}
	}
}

func TestHoldDefersFormatsUntilFinalize(t *testing.T) {
	for _, storage := range []string{"memory", "disk"} {
		nettest.Virtual(t, func(t *testing.T) {
			service := board.Service(storage, 1, 1)
			c := servertest.Start(t, service, 3, hold)
			must(t, c.Servers[0].Node().CreateGroup(t.Context(), 2))
			deploy(c, 0, service, noHold)
			deploy(c, 1, service, noHold)
			wantFormat(t, c, 14)

			c.Kill(2)
			settle()
			if got := formatsAt(t, c.Members[0].Admin); !got.Hold || got.Used != 14 {
				t.Errorf("the hold of a member that is down no longer applies: %+v", got)
			}
			deploy(c, 2, service, hold)
			wantFormat(t, c, 14)

			wantText(t, finalize(t, c.Servers[0]), `{"service_version":1,"format":15}`)
			wantFormat(t, c, 15)
			for i, s := range c.Servers {
				_, err := s.Node().Group(1).Snapshot(t.Context())
				must(t, err)
				deploy(c, i, service, hold)
			}
			wantFormat(t, c, 15)
		})
	}
}

func noHold(c *config.Config) { c.Upgrade.Hold = false }

func TestNewClusterHasTheNewestFormatThatItsHoldAllows(t *testing.T) {
	type state struct{ Last string }
	set := statemachine.Write("set", func(s *state, _ statemachine.Meta, key string) (bool, error) {
		s.Last = key
		return true, nil
	}).Key()
	service := server.Typed(func() *state { return new(state) }, set)

	for _, shards := range []int{0, 4} {
		nettest.Virtual(t, func(t *testing.T) {
			c := servertest.Start(t, service, 3, func(c *config.Config) { c.Shards.Count = shards })
			wantFormat(t, c, 15)
		})
		nettest.Virtual(t, func(t *testing.T) {
			c := servertest.Start(t, service, 3, func(c *config.Config) {
				c.Shards.Count, c.Upgrade.Hold = shards, true
			})
			wantFormat(t, c, 14)
		})
	}
}
