package overview_test

import (
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/system/errcode"
)

func TestAdviceForCorruptedMembers(t *testing.T) {
	t.Parallel()
	const hole, snapshots = errcode.LogCorrupted, errcode.SnapshotsLost
	corrupt := func(a *overview.Response, code errcode.Code) {
		const reason = "waiting for the other members"
		a.Status.State, a.Status.NotReady, a.Status.NotReadyCode = admin.StateNotReady, reason, code
		a.Status.Groups[0] = admin.Group{Group: 1, Role: "follower", NotReady: reason, NotReadyCode: code}
	}
	for name, test := range map[string]struct {
		change func(a []overview.Response)
		want   overview.Situation
	}{
		"three kinds of corruption": {func(a []overview.Response) {
			loseLog(a, 1)
			corrupt(&a[1], hole)
			corrupt(&a[2], snapshots)
		}, overview.LogsCorrupted},
		"one member is intact": {func(a []overview.Response) {
			isolate(a)
			loseLog(a, 2)
			corrupt(&a[2], hole)
		}, overview.LogsCorrupted},
		"a snapshot is being received": {func(a []overview.Response) {
			isolate(a)
			loseLog(a, 2)
			corrupt(&a[2], snapshots)
			a[2].Status.Groups[0].Transfers = []admin.SnapshotTransfer{{Bytes: 100}}
		}, overview.NoQuorum},
		"no repair would restore the quorum": {func(a []overview.Response) {
			loseLog(a, 1, 2)
			corrupt(&a[2], hole)
		}, overview.LogsLost},
		"the others are a quorum": {func(a []overview.Response) { isolate(a); corrupt(&a[2], hole) }, overview.NoLeader},
		"the others serve":        {func(a []overview.Response) { corrupt(&a[2], hole) }, overview.NotReady},
	} {
		responses := three()
		test.change(responses)
		if got := overview.Next(responses, overview.Rows(responses, 1), 1); len(got) == 0 || got[0].Situation != test.want {
			t.Errorf("%s: got %+v, want %s first", name, got, test.want)
		}
	}
}
