package slow

import (
	"slices"
	"time"
)

// LongSync is the duration of one fsync from which a leader does not wait for the samples of several periods.
const LongSync = 250 * time.Millisecond

// FastSync returns the longest fsync of a peer whose disk is clearly better than one that has taken own.
func FastSync(own time.Duration) time.Duration { return own / factor }

// RecordLongSync is called between two steps, after an fsync of at least LongSync. targets are the peers with a clearly better disk that
// may succeed it. If isBlocking is set, committed entries of this leader are waiting, and the result has the groups to transfer.
//
// The node then avoids leading until its long fsyncs stop. That time grows only if the samples confirm the slowness, so that rare long
// fsyncs on all members do not leave the cluster without a member to transfer to.
func (j *Judge) RecordLongSync(self uint64, groups []Group, targets []uint64, isBlocking bool) (moves []uint64) {
	if j.isEarly && slices.ContainsFunc(groups, func(g Group) bool { return isMajority(g, targets) }) {
		j.avoidUntil = max(j.avoidUntil, j.now+avoidFirst)
	}
	isRetry := j.isEarly && j.now <= j.earlyAt+1 // a transfer may have failed to start
	if !isBlocking || j.avoids() && !isRetry {
		return nil
	}
	for _, g := range groups {
		if g.Leader == self && isMajority(g, targets) && len(moves) < MovesMax {
			moves = append(moves, g.ID)
		}
	}
	if len(moves) > 0 && !isRetry {
		j.isEarly, j.earlyAt, j.handed, j.avoidUntil = true, j.now, false, j.now+avoidFirst
	}
	return moves
}
