// Package lifeid maps the id of a life to its member.
//
// A member is the number that the cluster file names and that operators see. A life is one log of a member: a member
// that loses its log starts a new life. Raft, the log and the peers know only the ids of lives. The id of a member's
// first life is the member's number. A later life gets an id that was never used:
//
//	2^62 │ 46 random bits │ the member's number in 16 bits
package lifeid

const (
	// MemberMax is the highest number of a member.
	MemberMax = later - 1
	// RenewableMax is the highest number of a member that can have later lives.
	RenewableMax = 1<<16 - 1

	later = 1 << 62
)

// New returns an id for a later life of a member, whose number is at most RenewableMax.
func New(member, random uint64) uint64 { return later | random&MemberMax&^RenewableMax | member }

// IsLater reports whether an id is that of a later life.
func IsLater(id uint64) bool { return id>>62 == 1 }

// Member returns the number of the member that the life id belongs to.
func Member(id uint64) uint64 {
	if IsLater(id) {
		return id & RenewableMax
	}
	return id
}

// Members returns Member of each id, in the same order.
func Members(ids []uint64) []uint64 {
	members := make([]uint64, len(ids))
	for i, id := range ids {
		members[i] = Member(id)
	}
	return members
}

// Same reports whether two ids are lives of one member.
func Same(a, b uint64) bool { return Member(a) == Member(b) }
