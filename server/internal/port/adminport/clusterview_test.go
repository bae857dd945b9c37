package adminport

import (
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/server/internal/request/backend"
)

// A member that appears only in a peer's newer membership is listed as unknown, and is not queried.
func TestUnknownMembersFromPeerResponses(t *testing.T) {
	t.Parallel()
	status := func(id uint64, version uint64, voters ...uint64) overview.Response {
		m := admin.Membership{Group: backend.FirstGroup, Version: version}
		for _, v := range voters {
			m.Voters = append(m.Voters, admin.Member{ID: v, Peer: "10.0.0.9:1", Admin: ":2"})
		}
		return overview.Response{Member: admin.Member{ID: id},
			Status: &admin.Status{Self: admin.Member{ID: id}, Groups: []admin.Group{{Group: backend.FirstGroup, Membership: m}}}}
	}
	responses := []overview.Response{status(1, 3, 1, 2), status(2, 7, 1, 2, 4)}
	missing := unknownMembers(responses)
	if len(missing) != 1 || missing[0].Member.ID != 4 || missing[0].Member.Admin != "10.0.0.9:2" || missing[0].Err == nil {
		t.Errorf("got %+v, want member 4", missing)
	}
	if more := unknownMembers(append(responses, missing...)); len(more) > 0 {
		t.Errorf("second unknownMembers = %+v, want none", more)
	}
}
