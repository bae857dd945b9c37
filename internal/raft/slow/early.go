package slow

import "time"

// LongSync is the duration of one fsync from which a leader does not wait for the samples of several periods.
const LongSync = 250 * time.Millisecond

// FastSync returns the longest fsync of a peer whose disk is clearly better than one that has taken own.
func FastSync(own time.Duration) time.Duration { return own / factor }

// TransferEarly is called between two steps, when committed entries are waiting for an fsync of at least LongSync. targets are the peers
// with a clearly better disk that do not avoid leading. It returns the groups to transfer to them.
//
// The node then avoids leading. That time grows only if later samples confirm the slowness, so that occasional long fsyncs on all
// members do not leave the cluster without a member to transfer to.
func (j *Judge) TransferEarly(self uint64, groups []Group, targets []uint64) (moves []uint64) {
	isRetry := j.isEarly && j.now <= j.earlyAt+1 // a transfer may have failed to start
	if j.avoids() && !isRetry {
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
