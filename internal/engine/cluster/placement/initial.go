package placement

import (
	"cmp"
	"slices"
)

// Initial returns the sorted member IDs of each shard's initial voters. It spreads each shard across as many zones as
// possible, and otherwise prefers the members with the fewest replicas. Members without a zone count as one zone.
//
// The result does not depend on the order of members. If there are fewer than c.Replicas members, each shard gets all of them.
func Initial(c Config, members []uint64) [][]uint64 {
	shards := make([][]uint64, c.Count)
	load := map[uint64]int{}
	for i := range shards {
		unused, inZone := slices.Clone(members), map[string]int{}
		for range min(c.Replicas, len(members)) {
			best := slices.MinFunc(unused, func(a, b uint64) int {
				return cmp.Or(inZone[c.Zones[a]]-inZone[c.Zones[b]], load[a]-load[b], cmp.Compare(a, b))
			})
			unused = slices.DeleteFunc(unused, func(id uint64) bool { return id == best })
			shards[i] = append(shards[i], best)
			inZone[c.Zones[best]]++
			load[best]++
		}
		slices.Sort(shards[i])
	}
	return shards
}
