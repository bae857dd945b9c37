// Package shard maps keys to shards. A shard is a Raft group that owns a fixed range of hash slots.
//
// The mapping decides where data is stored, so it must never change.
package shard

const (
	// Slots is the number of hash slots, as in Redis Cluster.
	Slots = 16384
	// FirstGroup is the group ID of the first shard. The shards have consecutive IDs.
	FirstGroup = 2
	// CountMax is the maximum number of shards.
	CountMax = 256
	// NodesMax is the maximum number of nodes in a sharded cluster.
	NodesMax = 32
)

// Slot returns the hash slot of a key: the CRC-16/XMODEM of its hash tag, modulo Slots. Integer keys are hashed in decimal.
func Slot[K ~string | ~[]byte](key K) int {
	key = hashTag(key)
	var sum uint16
	for i := range len(key) {
		sum ^= uint16(key[i]) << 8
		for range 8 {
			sum = sum<<1 ^ sum>>15*0x1021
		}
	}
	return int(sum % Slots)
}

// hashTag returns the text between the first '{' and the next '}'. If that text is missing or empty, it returns the whole key.
func hashTag[K ~string | ~[]byte](key K) K {
	start := 0 // the position after the first '{'
	for i := range len(key) {
		switch {
		case start == 0 && key[i] == '{':
			start = i + 1
		case start > 0 && key[i] == '}':
			if i == start {
				return key
			}
			return key[start:i]
		}
	}
	return key
}

// Group returns the ID of the group that owns a slot in a cluster with count shards.
func Group(slot, count int) uint64 { return uint64(FirstGroup + slot*count/Slots) }

// IsGroup reports whether a group is one of count shards.
func IsGroup(group uint64, count int) bool {
	return group >= FirstGroup && group < FirstGroup+uint64(count)
}

// Groups returns the group IDs of count shards, in ascending order.
func Groups(count int) []uint64 {
	groups := make([]uint64, count)
	for i := range groups {
		groups[i] = FirstGroup + uint64(i)
	}
	return groups
}

// Retainer is implemented by the state of a service that can be split into shards.
type Retainer interface {
	// Retain deletes all data that belongs to keys for which owns returns false.
	Retain(owns func(key string) bool)
}
