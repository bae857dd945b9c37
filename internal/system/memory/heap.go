package memory

import "runtime/metrics"

// heap is a sample of the Go runtime's memory, in bytes. Each size includes the stacks.
type heap struct {
	// live is the result of the last collection. It is an upper bound, because a collection counts
	// everything that is allocated meanwhile as live.
	live int64
	// total is the size of all objects, including garbage.
	total int64
	// footprint adds the runtime's own memory, and the gaps between objects. Go never moves an
	// object, so only another of the same size can use the space of a freed one.
	footprint int64
	// allocated is the sum of all allocations so far.
	allocated int64
	// cycles counts the collections that have ended.
	cycles int64
	// gcPercent is the current value of GOGC, or -1 if it is off.
	gcPercent int64
	// softLimit is the current value of GOMEMLIMIT. The heap exceeds it if the collector falls behind.
	softLimit int64
}

func readHeap() heap {
	samples := []metrics.Sample{
		{Name: "/memory/classes/heap/stacks:bytes"},
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
		{Name: "/gc/heap/allocs:bytes"},
		{Name: "/gc/gogc:percent"},
		{Name: "/gc/cycles/total:gc-cycles"},
		{Name: "/gc/gomemlimit:bytes"},
	}
	metrics.Read(samples)

	value := func(i int) int64 { return int64(samples[i].Value.Uint64()) }
	stacks, unused := value(0), value(4)+value(5)
	return heap{live: value(1) + stacks, total: value(2) + stacks, footprint: value(3) - unused,
		allocated: value(6), gcPercent: value(7), cycles: value(8), softLimit: value(9)}
}
