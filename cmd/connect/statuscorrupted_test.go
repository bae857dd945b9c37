package main_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
)

// A node that has lost the tail of its log has no membership, so its status alone does not show whether there is a quorum.
func TestStatusThroughCorruptedNode(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	const reason = "node: new disk: the log has lost its tail"
	for name, test := range map[string]struct {
		configured []admin.Member
		want       string
	}{
		"peer admin addresses configured": {[]admin.Member{f.nodes[1].self, f.nodes[2].self}, "the cluster is available"},
		"peer admin addresses unknown":    {[]admin.Member{{ID: 1}, {ID: 2}}, "[new-disk]"},
	} {
		corrupted := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_ = json.NewEncoder(w).Encode(admin.Status{Cluster: f.cluster, Release: "0.14",
				Self:  admin.Member{ID: 3, Admin: r.Host},
				State: admin.StateNotReady, NotReady: reason, NewDisk: true, Configured: test.configured,
				Peers:  []admin.Peer{{ID: 1}, {ID: 2}},
				Groups: []admin.Group{{Group: 1, Role: "follower", NotReady: reason, NewDisk: true}}})
		}))
		r := expect(t, 1, "status", "--admin", corrupted.Listener.Addr().String())
		corrupted.Close()
		if output := r.stdout + r.stderr; !strings.Contains(output, test.want) || strings.Contains(output, "connect recover") {
			t.Errorf("%s: want %q, and no advice to recover:\n%s", name, test.want, output)
		}
	}
}
