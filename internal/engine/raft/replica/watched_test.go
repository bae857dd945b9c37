package replica_test

import (
	"testing"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

func TestFlushWatched(t *testing.T) {
	for name, test := range map[string]struct {
		// before runs before the write, and after between its commit and FlushWatched.
		before, after func(leader, watched *replica.Replica)
		isSent        bool
	}{
		"watched follower":    {isSent: true},
		"watch has ended":     {before: func(_, watched *replica.Replica) { watched.SetWatched(false) }},
		"command is queued":   {after: func(leader, _ *replica.Replica) { leader.HoldCommands(true); leader.Propose(proposals(&command{})) }},
		"many groups writing": {after: func(leader, _ *replica.Replica) { leader.SetBusy(true) }},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.elect(1)
			leader, watched, other := c.cores[1], c.cores[2], c.cores[3]
			watched.SetWatched(true)
			c.write(1)
			if test.before != nil {
				test.before(leader, watched)
			}
			c.propose("a")
			if test.after != nil {
				test.after(leader, watched)
			}
			leader.FlushWatched()
			c.carryAll()
			commit := leader.Status().Commit
			if isSent := watched.Status().Commit == commit; isSent != test.isSent {
				t.Errorf("follower commit = %d, leader commit = %d; want them equal exactly if isSent", watched.Status().Commit, commit)
			}
			if other.Status().Commit == commit {
				t.Error("the commit index was also sent to the follower without watchers")
			}
			leader.Flush()
			c.carryAll()
			if watched.Status().Commit != commit || other.Status().Commit != commit {
				t.Error("Flush did not send the remaining messages")
			}
		})
	}
}
