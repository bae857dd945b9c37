package overview_test

import (
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

func TestAdviceForCorruptedMembers(t *testing.T) {
	t.Parallel()
	const (
		hole      = "group 1: the log is damaged, asking the other members (no answer from 1): wal: damage"
		snapshots = "group 1: the log begins at index 9 and its snapshots are lost, asking the other members for one"
	)
	corrupt := func(a *overview.Response, reason string) {
		a.Status.State, a.Status.NotReady = admin.StateNotReady, reason
		a.Status.Groups[0] = admin.Group{Group: 1, Role: "follower", NotReady: reason}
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
