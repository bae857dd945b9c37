package server_test

import (
	"encoding/json"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/node"
)

// viewOf fetches the cluster overview from a node, as the status page does.
func viewOf(t *testing.T, cfg *config.Config) (c overview.Cluster) {
	t.Helper()
	status, body := get(t, cfg, "/v1/cluster?find=1")
	if err := json.Unmarshal([]byte(body), &c); err != nil || status != http.StatusOK {
		t.Fatalf("%d %q: %v", status, body, err)
	}
	if strings.Contains(body, ":null") { // the status page iterates over every list
		t.Errorf("a list is null in %s", body)
	}
	return c
}

// Every node reports all members, and how long an unreachable member has been silent.
func TestClusterView(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		servers, configs := openThree(t, counterService)
		settle()
		for i, cfg := range configs {
			c := viewOf(t, cfg)
			if c.Verdict != "" || !c.Serving || c.FailureTolerance != 1 || c.Self != uint64(i+1) || len(c.Members) != 3 ||
				len(c.Advice) != 0 ||
				c.Groups.Found != 1 || len(c.Groups.Shown[0].Members) != 3 || len(c.Events) == 0 {
				t.Errorf("node %d: unexpected overview %+v", i+1, c)
			}
			for _, m := range c.Members {
				if !m.Healthy || m.TimeSeries == nil || m.Silent != 0 {
					t.Errorf("node %d: member = %+v, want a healthy one", i+1, m)
				}
			}
		}
		if err := servers[2].Close(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second) // a node caches its view for a second
		c := viewOf(t, configs[0])
		m := c.Members[2]
		if !c.Serving || !c.Members[0].Healthy || !c.Members[1].Healthy ||
			m.Role != overview.RoleUnreachable || m.Silent <= 0 || m.TimeSeries != nil || c.FailureTolerance != 0 || len(c.Advice) != 1 ||
			c.Advice[0].Member != 3 {
			t.Errorf("node 1: unexpected overview with node 3 down: %+v", c)
		}
	})
}

// Every node reports the members of a group and its effect on the failure tolerance, also a node that is not in the group.
func TestClusterViewOfASmallerGroup(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		servers, configs := openThree(t, groupsService)
		createGroup(t, servers[0], openClient(t, configs[0].Self().Client), 10)
		if _, err := servers[0].Node().Group(10).ChangeMembership(t.Context(), node.Change{Remove: []uint64{3}}, nil); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second) // on the virtual clock, for a possible election

		for i, cfg := range configs {
			c := viewOf(t, cfg)
			members := slices.Sorted(slices.Values(c.Groups.Shown[1].Members))
			if c.Verdict != "" || c.FailureTolerance != 0 || c.Groups.Unhealthy != 0 || !slices.Equal(members, []uint64{1, 2}) {
				t.Errorf("node %d: verdict %q, tolerance %d, groups %+v; want no verdict, 0, and a healthy group 10 on 1 and 2",
					i+1, c.Verdict, c.FailureTolerance, c.Groups)
			}
		}
	})
}

// A member is reported as running even if its certificate is untrusted, or if it requires TLS and this node does not use it.
func TestClusterViewOfMembersWithOtherTLS(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		other := &httptest.Server{Listener: nettest.Listen(t),
			Config: &http.Server{Handler: http.NotFoundHandler(), ErrorLog: log.New(io.Discard, "", 0)}}
		other.StartTLS()
		t.Cleanup(other.Close)
		files, known := writeCertificates(t)
		for operators, want := range map[string]string{"mutual": "Member 2 is running, but its certificate is signed by a CA",
			"optional": "Member 2 requires TLS"} {
			cfg := threeConfigs(t)[0]
			cfg.TLS, cfg.Members[1].Admin = files, other.Listener.Addr().String()
			cfg.TLS.Operators = operators
			serve(t, cfg, counterService)
			var c overview.Cluster
			response, err := webClient(t, known["operator"]).Get("https://" + cfg.Self().Admin + "/v1/cluster")
			if err == nil {
				err = errors.Join(json.NewDecoder(response.Body).Decode(&c), response.Body.Close())
			}
			if err != nil || !slices.ContainsFunc(c.Advice, func(a overview.Advice) bool {
				return a.Member == 2 && strings.HasPrefix(a.Text, want)
			}) {
				t.Errorf("operators = %q: %v, the advice is %+v", operators, err, c.Advice)
			}
		}
	})
}

func TestStatusPage(t *testing.T) {
	t.Parallel()
	_, cfg := open(t, counterService, "")
	response, err := http.Get("http://" + cfg.Self().Admin + "/")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	policy := response.Header.Get("Content-Security-Policy")
	if response.StatusCode != http.StatusOK || !strings.HasPrefix(policy, "default-src 'none'; connect-src 'self';") {
		t.Errorf("got %s with policy %q, want 200 and a restrictive policy", response.Status, policy)
	}
	if !strings.HasPrefix(string(body), "<!doctype html>") || strings.Contains(string(body), "/*script*/") ||
		len(body) > 40<<10 {
		t.Errorf("unexpected status page of %d bytes: %.100q", len(body), body)
	}
}
