// Package lifeid tells whose life an id is.
//
// A member is a place in a cluster: the number that the cluster file names and that people see. A life is one log of a member,
// from its first entry to its end. Raft, the log and the peers know only lives. The first life of a member has the member's
// number for its id. A later one has an id that was never used:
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

// Member returns the number of the member whose life an id is.
func Member(id uint64) uint64 {
	if IsLater(id) {
		return id & RenewableMax
	}
	return id
}

// Members returns the members of some lives, in their order.
func Members(ids []uint64) []uint64 {
	members := make([]uint64, len(ids))
	for i, id := range ids {
		members[i] = Member(id)
	}
	return members
}

// Same reports whether two ids are lives of one member.
func Same(a, b uint64) bool { return Member(a) == Member(b) }
