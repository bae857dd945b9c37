// Package replicaid maps a replica ID to its member.
//
// A member number names a machine: the cluster file has it, and operators see it. A replica ID names one log of a member, and is
// its ID in Raft. The log and the peers know only replica IDs. Bootstrap and restore use the member number as the replica ID. Every
// other log gets a random ID, so that no ID is used twice:
//
//	2^62 │ 46 random bits │ the member number in 16 bits
package replicaid

const (
	// MemberMax is the highest member number.
	MemberMax = randomBit - 1
	// RandomMemberMax is the highest number of a member that can have random replica IDs.
	RandomMemberMax = 1<<16 - 1

	randomBit = 1 << 62
)

// New returns a random replica ID for a member, whose number is at most RandomMemberMax.
func New(member, random uint64) uint64 { return randomBit | random&MemberMax&^RandomMemberMax | member }

// IsRandom reports whether a replica ID was made by New.
func IsRandom(id uint64) bool { return id>>62 == 1 }

// Member returns the number of the member that a replica belongs to.
func Member(id uint64) uint64 {
	if IsRandom(id) {
		return id & RandomMemberMax
	}
	return id
}

// Members returns Member of each ID, in the same order.
func Members(ids []uint64) []uint64 {
	members := make([]uint64, len(ids))
	for i, id := range ids {
		members[i] = Member(id)
	}
	return members
}

// Same reports whether two replicas belong to one member.
func Same(a, b uint64) bool { return Member(a) == Member(b) }
