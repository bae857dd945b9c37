package slow

import (
	"slices"
	"time"
)

// Period is the time that one Sample covers. It does not depend on the tick: it is about machines, not about raft's timers.
const Period = time.Second

// Sample is what a node has measured in one period.
type Sample struct {
	Sync time.Duration // the mean time of a sync of the log; 0 = there was none
	Late time.Duration // the mean time by which a sleeping goroutine woke too late
	Link time.Duration // by how much the round trips to a quorum were longer than usual
	// Busy says that the process got plenty of processor time. Late then comes from its own work, which another leader would
	// have too.
	Busy bool
}

// Delays is how long a node waits for its disk, for a processor and for its network.
type Delays struct {
	Sync time.Duration // 0 = too few recent syncs to tell
	Late time.Duration
	Link time.Duration // 0 in a Report, whose Late includes it
}

const (
	samplesKept = 30 // a sync that is older tells nothing about the disk now
	samplesUsed = 10 // the newest ones, of each figure
	samplesBad  = 6  // so many of those must be bad before a node counts itself slow
)

// samples holds the most recent samples, the newest first.
type samples []Sample

func (s samples) add(newest Sample) samples {
	return slices.Insert(s[:min(len(s), samplesKept-1)], 0, newest)
}

// usual returns the delays that most recent samples have reached. A node judges itself by these.
func (s samples) usual() Delays {
	reached := func(worstFirst []time.Duration) time.Duration {
		if len(worstFirst) < samplesBad {
			return 0
		}
		return worstFirst[samplesBad-1]
	}
	return Delays{Sync: reached(s.syncs()), Late: reached(s.lates(false)), Link: reached(s.links())}
}

// bad returns the upper quartile of the recent samples. The other nodes compare themselves with it. It rises some periods before
// usual does and falls some periods later, so when all nodes slow down or recover together, none of them sees the others as better.
func (s samples) bad() Delays {
	quartile := func(worstFirst []time.Duration) time.Duration {
		if len(worstFirst) < samplesBad/2 {
			return 0
		}
		return worstFirst[len(worstFirst)/4]
	}
	return Delays{Sync: quartile(s.syncs()), Late: quartile(s.lates(true)) + quartile(s.links())}
}

// syncs returns the newest sync times, the longest first.
func (s samples) syncs() (list []time.Duration) {
	for _, one := range s {
		if one.Sync > 0 && len(list) < samplesUsed {
			list = append(list, one.Sync)
		}
	}
	slices.Sort(list)
	slices.Reverse(list)
	return list
}

// lates returns the newest waits for a processor, the longest first.
func (s samples) lates(withBusy bool) (list []time.Duration) {
	for _, one := range s[:min(len(s), samplesUsed)] {
		if withBusy || !one.Busy {
			list = append(list, one.Late)
		}
	}
	slices.Sort(list)
	slices.Reverse(list)
	return list
}

// links returns the newest delays of the network, the longest first.
func (s samples) links() (list []time.Duration) {
	for _, one := range s[:min(len(s), samplesUsed)] {
		list = append(list, one.Link)
	}
	slices.Sort(list)
	slices.Reverse(list)
	return list
}
