package overview_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

// Two of three members have just become unreachable, so the survivor still reports member 3 as the
// leader. Only its peer connections distinguish a lost quorum from a tunnel or a rejected login.
func TestLostQuorumBeforeTheElectionTimeout(t *testing.T) {
	refused, denied := errors.New("connection refused"), &admin.Error{Kind: admin.KindDenied}
	for _, test := range []struct {
		name        string
		survivor    uint64
		isSharded   bool
		err         error
		isConnected bool
		isLost      bool
	}{
		{name: "leader", survivor: 3, err: refused, isLost: true},
		{name: "follower", survivor: 1, err: refused, isLost: true},
		{name: "leader with shards", survivor: 3, isSharded: true, err: refused, isLost: true},
		{name: "follower with shards", survivor: 1, isSharded: true, err: overview.ErrTimeout, isLost: true},
		{name: "tunnel to the leader", survivor: 3, err: refused, isConnected: true},
		{name: "tunnel to a follower", survivor: 1, err: overview.ErrTimeout, isConnected: true},
		{name: "tunnel with shards", survivor: 3, isSharded: true, err: overview.ErrTimeout, isConnected: true},
		{name: "rejected login", survivor: 3, err: denied},
	} {
		responses := shardedResponses(3)
		survivor := responses[test.survivor-1].Status
		if !test.isSharded {
			survivor.Sharding = nil
		}
		for i := range responses {
			if a := &responses[i]; a.Status != survivor {
				a.Status, a.Err = nil, test.err
				survivor.Peers = append(survivor.Peers, admin.Peer{ID: a.Member.ID, Connected: test.isConnected})
			}
		}

		c := overview.Of(responses, nil, "")
		isReported := strings.HasPrefix(c.Verdict, "no quorum") && !c.Serving
		isAdvised := strings.Contains(fmt.Sprint(c.Advice), "To restore quorum")
		if isReported != test.isLost || isAdvised != test.isLost {
			t.Errorf("%s: verdict = %q, serving = %t, advice = %v", test.name, c.Verdict, c.Serving, c.Advice)
		}
	}
}
