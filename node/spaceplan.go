package node

import "github.com/connectraft/connect/internal/raft/drive"

// A node can truncate its log only after a snapshot, and can remove a snapshot only after the next one. So it must never let
// its state outgrow the space for one more snapshot: deleting data would no longer free anything. This file decides how short
// of that space a node is. space.go measures the disk and acts on the result.

const (
	// The reserve is 1/reserveShare of the space that the node has, at most reserveMax.
	reserveShare = 8
	reserveMax   = 256 << 20
	// logSegmentsMin is how many segments a log needs besides its live entries: the rest of the oldest one, the rest of the
	// active one, and a prepared one. logSegmentsSpare is how many more it prepares if it may.
	logSegmentsMin   = 3
	logSegmentsSpare = 3
	// sharedFree is the free space with which a node refuses nothing on a disk that mostly holds other files.
	sharedFree = 1 << 30
	// commandCost is the most room that one byte of a command takes: one in the log, and up to two in the next snapshot or commit.
	commandCost = 3
)

// usage is one measurement of the file system that holds the snapshots, in bytes. The fields for the log and the states are
// 0 if those are on another file system.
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
	// excess is what the segments take beyond their entries and logSegmentsMin. Besides spare segments, that is the truncated
	// entries of busy groups, in segments that a quiet group keeps. Early snapshots free it, so it is no reason to refuse commands.
	excess  int64
	segment int64
	logFull bool // the log cannot prepare its next segment, on whichever file system
}

// room is the space that is left while the groups replace their only snapshots, one after the other.
func (u *usage) room() int64 {
	return u.free + u.files - u.newest - u.largest - u.growth - u.live - logSegmentsMin*u.segment
}

func (u *usage) reserve() int64 { return min((u.free+u.files+u.states)/reserveShare, reserveMax) }

// measureAfter is by how many bytes the log may grow before the next measurement. One may read the size of every file, so they do
// not become more frequent once the room is below the reserve: a shared disk may stay there at the full rate of commands.
func (u *usage) measureAfter() int64 { return max(u.room()/16, u.reserve()/16, 64<<10) }

// needsSnapshots reports whether the groups should take snapshots before they are due.
func (u *usage) needsSnapshots() bool { return u.logFull || u.room()-u.excess < 2*u.reserve() }

// isTight reports whether there is no room for second snapshots and spare segments.
func (u *usage) isTight() bool {
	return u.logFull || u.room()-u.newest-u.covered-max(u.excess, logSegmentsSpare*u.segment) < 2*u.reserve()
}

// untilOwnFault is how much the data of the service may grow before it counts as the cause of a shortage. Until then the disk
// mostly holds other files or the state is small, and rejecting commands would not help.
func (u *usage) untilOwnFault() int64 {
	whileShared := min(u.free-sharedFree, u.total/4-u.files-u.states)
	whileSmall := u.reserve() - u.newest - u.growth - u.states
	return max(whileShared, whileSmall)
}

// spacePlan turns measurements into a level of shortage.
//
// Large commands are refused when the room falls below the reserve. Small ones may then use half of what is left, so that
// clients can delete data. Since small commands can also add data, the other half waits for the operator, whose release
// resets the plan. Commands may then use half of the room again. If there is none, small ones get a quarter of the reserve.
type spacePlan struct {
	// best is the most room since the start or the last release. A node that never had twice the reserve keeps half of best.
	best int64
	// floor is the room below which small commands are refused too. It is set while refusing is.
	floor    int64
	refusing bool
}

// allowance is how many bytes of large commands may be logged before they are rejected.
func (p *spacePlan) allowance(u *usage) int64 {
	threshold := min(u.reserve(), max(p.best, u.room())/2)
	spare := max(u.room()-threshold, u.untilOwnFault())
	if spare <= 0 {
		return 0
	}
	return 1 + spare/commandCost
}

func (p *spacePlan) shortage(u *usage) drive.Shortage {
	room := u.room()
	p.best = max(p.best, room)
	if p.allowance(u) > 0 {
		p.refusing = false
		if u.isTight() {
			return drive.Tight
		}
		return drive.NoShortage
	}
	if !p.refusing {
		p.refusing, p.floor = true, room-max(room/2, u.reserve()/4)
	}
	if room < p.floor {
		return drive.NoCommands
	}
	return drive.OnlySmall
}
