package diskspace

import (
	"math"

	"github.com/connectraft/connect/internal/engine/raft/drive"
)

const (
	// The reserve is 1/reserveShare of the space that the node has, at most reserveMax.
	reserveShare = 8
	reserveMax   = 256 << 20
	// logSegmentsMin is how many segments a log needs besides its live entries: the rest of the oldest one, the rest of the
	// active one, and a prepared one. logSegmentsSpare is how many more it prepares if it may.
	logSegmentsMin   = 3
	logSegmentsSpare = 3
	// sharedFree is the free space above which no command is rejected on a disk that mostly holds other files.
	sharedFree = 1 << 30
	// commandCost is the most disk space used per byte of a command: one byte in the log, and two in the next snapshot or
	// commit.
	commandCost = 3
)

// usage is one measurement of a file system, in bytes. The fields for the snapshots, the log and the states are 0 if those are on
// another file system.
type usage struct {
	free, total int64
	// files is the size of the segments and of all snapshot files, including unfinished ones. The node can reuse this space.
	files   int64
	states  int64 // the states on disk
	newest  int64 // the newest snapshots of all groups
	largest int64 // the largest of them, or a larger one that a peer offers
	growth  int64 // how much larger the next snapshots or commits of all groups may be
	live    int64 // the entries in the log, without covered
	covered int64 // the entries that a new snapshot has just made unnecessary
	// unlogged is the part of growth that applied commands have added to Maps beyond their own size.
	unlogged int64
	// reusable is the size of the free pages in on-disk states that their next commits do not need.
	reusable int64
	// excess is the size of the segments beyond their entries and logSegmentsMin: spare segments, and compacted entries in
	// segments that an idle group still pins. Early snapshots free it, so it is no reason to reject commands.
	excess  int64
	segment int64
	logFull bool // the log cannot prepare its next segment, on whichever file system
	hasMaps bool // a state keeps its Maps on disk
	// diskGroups is the number of groups with an on-disk state.
	diskGroups int64
}

// retainedLog is how much log the on-disk states together retain during a shortage, because a snapshot for a lagging follower would
// not fit. It is not charged to the headroom: it fits into logSegmentsMin, and no delete would free it.
func (u *usage) retainedLog() int64 {
	if u.diskGroups == 0 {
		return 0
	}
	return u.segment / 8
}

// smallLogBytes returns the value of drive.Disk.SmallLogBytes.
func (u *usage) smallLogBytes(isExhausted bool) int64 {
	switch retained := u.retainedLog(); {
	case isExhausted || u.logFull || u.excess > retained: // even a small log may pin segments
		return 0
	case u.live <= retained:
		return math.MaxInt64
	default:
		return retained / max(1, u.diskGroups)
	}
}

// headroom is the space that is left while the groups replace their only snapshots, one after the other.
//
// State files do not shrink, so their free pages must count, or writes would not resume after deletes. They replace only part of the
// reserve, because the log and the other groups cannot use them.
func (u *usage) headroom() int64 {
	reusable := min(u.reusable, u.reserve()-u.reserve()/8)
	log := max(0, u.live-u.retainedLog()) + logSegmentsMin*u.segment
	return u.free + reusable + u.files - u.newest - u.largest - u.growth - log
}

// exemptHeadroom is the headroom for the commands that may free space. It ignores unlogged growth until that is committed, because a
// command that is still being applied would otherwise use up their share.
func (u *usage) exemptHeadroom() int64 { return u.headroom() + u.unlogged }

func (u *usage) reserve() int64 { return min((u.free+u.files+u.states)/reserveShare, reserveMax) }

// isReserved returns the value of drive.Disk.Reserved.
func (u *usage) isReserved() bool { return u.headroom() <= u.reserve() && u.exemptGrowth() <= 0 }

// measureAfter returns how many bytes the log and the states may grow before the next measurement. A measurement may stat every file, so
// the rate stops increasing once the headroom is below the reserve: a shared disk may remain in that state under full load.
func (u *usage) measureAfter() int64 { return max(u.headroom()/16, u.reserve()/16, 64<<10) }

// needsSnapshots reports whether the groups should take snapshots before they are due.
func (u *usage) needsSnapshots() bool { return u.logFull || u.headroom()-u.excess < 2*u.reserve() }

// isTight reports whether there is no headroom for second snapshots and spare segments.
func (u *usage) isTight() bool {
	return u.logFull || u.headroom()-u.newest-u.covered-max(u.excess, logSegmentsSpare*u.segment) < 2*u.reserve()
}

// exemptGrowth is how much the data of the service may grow before it counts as the cause of a shortage. Until then the disk
// mostly holds other files or the state is small, and rejecting commands would not help.
func (u *usage) exemptGrowth() int64 {
	whileShared := min(u.free-sharedFree, u.total/4-u.files-u.states)
	whileSmall := u.reserve() - u.newest - u.growth - u.states
	return max(whileShared, whileSmall)
}

// plan derives the shortage level from measurements.
//
// Large commands are rejected when the headroom falls below the reserve. Small commands may then use half of the remainder,
// so that clients can delete data. They can also add data, so the other half is withheld until an operator releases the
// reserve, which resets the plan. Commands may then use half of the headroom again. Without any headroom, small commands get
// a quarter of the reserve, as far as headroomMin allows.
//
// Commands that usually free space may use half of what is withheld. They too need a limit, because they run code of the service.
type plan struct {
	// best is the largest headroom since startup or the last release. If it is below twice the reserve, half of it is
	// reserved.
	best int64
	// floor is the headroom below which small commands are rejected too. It is valid only while rejecting is set.
	floor     int64
	rejecting bool
	// exemptFloor is like floor, for the commands that may free space. It equals floor until the headroom first falls below that, so
	// that a burst of other commands cannot use up their share.
	exemptFloor int64
	// isReleased is set if an operator has reset the plan, rather than a restart.
	isReleased bool
}

// headroomMin is the headroom that only exempt commands may use. A state file never returns space, so repeated resets must not let it
// grow into what the log needs for deletes. Other on-disk states have no exempt commands.
func (p *plan) headroomMin(u *usage) int64 {
	switch {
	case !u.hasMaps:
		return math.MinInt64
	case p.isReleased: // the service's deletes may not be exempt, so admit some even without headroom
		return min(u.reserve()/4, p.best/2, u.headroom()-u.reserve()/64)
	}
	return u.reserve() / 4
}

// allowance is how many bytes of large commands may be logged before they are rejected.
func (p *plan) allowance(u *usage) int64 {
	threshold := min(u.reserve(), max(p.best, u.headroom())/2)
	spare := max(u.headroom()-max(threshold, p.headroomMin(u)), u.exemptGrowth())
	if spare <= 0 {
		return 0
	}
	return 1 + spare/commandCost
}

// exemptAllowance is like allowance, for the commands that may free space. Call shortage first.
func (p *plan) exemptAllowance(u *usage) int64 {
	spare := u.exemptHeadroom() - p.exemptFloor
	if !p.rejecting || spare < 0 {
		return 0
	}
	return 1 + spare/commandCost
}

func (p *plan) shortage(u *usage) drive.Shortage {
	headroom := u.headroom()
	p.best = max(p.best, headroom)
	if p.allowance(u) > 0 {
		p.rejecting = false
		if u.isTight() {
			return drive.Tight
		}
		return drive.NoShortage
	}
	if !p.rejecting {
		p.rejecting, p.floor = true, max(headroom-max(headroom/2, u.reserve()/4), p.headroomMin(u))
		p.exemptFloor = p.floor
	}
	if headroom < p.floor {
		if left := u.exemptHeadroom(); p.exemptFloor == p.floor && left < p.floor {
			p.exemptFloor = left - max(left/2, u.reserve()/8)
		}
		return drive.NoCommands
	}
	return drive.OnlySmall
}
