package activation_test

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/raft/idempotency"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server/internal/background/activation/testdata/board"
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

// login opens a session for a user, which needs format level 5 to record its owner.
func login(t *testing.T, c *servertest.Cluster) {
	t.Helper()
	_, err := c.Servers[0].Node().Group(1).OpenSession(idempotency.WithUser(t.Context(), "ann"))
	must(t, err)
}

func TestHoldDefersFormatsUntilFinalize(t *testing.T) {
	for _, storage := range []string{"memory", "disk"} {
		nettest.Virtual(t, func(t *testing.T) {
			service := board.Service(storage, 1, 1)
			c := servertest.Start(t, service, 3)
			wantFormat(t, c, 4)
			deploy(c, 2, service, hold)
			wantFormat(t, c, 4)
			login(t, c)
			c.Kill(2)
			settle()
			if !formatsAt(t, c.Members[0].Admin).Hold {
				t.Error("the hold of a member that is down no longer applies")
			}
			login(t, c)
			deploy(c, 2, service, hold)
			wantFormat(t, c, 5)

			wantText(t, finalize(t, c.Servers[0]), `{"service_version":1,"format":6}`)
			wantFormat(t, c, 6)
			for i, s := range c.Servers {
				_, err := s.Node().Group(1).Snapshot(t.Context())
				must(t, err)
				deploy(c, i, service, hold)
			}
			wantFormat(t, c, 6)
		})
	}
}

func TestNewClusterIgnoresTheHold(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		nettest.Virtual(t, func(t *testing.T) {
			service := board.Service("memory", 1, 1)
			c := servertest.Start(t, service, nodes, hold)
			settle()
			for i := range c.Servers {
				deploy(c, i, service, hold)
			}
			wantFormat(t, c, 6)
		})
	}
}
