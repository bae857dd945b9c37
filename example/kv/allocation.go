package main

import (
	"bufio"
	"bytes"
	"fmt"
	"hash/maphash"
	"math"
	"sync/atomic"

	"github.com/connectraft/connect/server"
)

// allocationEstimator returns the estimator for server.CommandSpec.Allocates, or nil if the write allocates roughly the size of its
// arguments.
func allocationEstimator(name string) func(server.Command) int64 {
	switch name {
	case "setrange", "setbit", "bitfield":
		return highestOffset
	case "bitop":
		return func(server.Command) int64 { return stringBytesMax }
	case "pfmerge":
		return func(server.Command) int64 { return sketchBytesMax }
	case "xreadgroup":
		return pendingBytes
	case "eval", "evalsha", "fcall":
		return scriptAllocations.estimate
	case "copy", "sort.store", "sdiffstore", "sinterstore", "sunionstore", "zdiffstore", "zinterstore", "zunionstore", "zrangestore":
		return func(server.Command) int64 { return math.MaxInt64 } // unknown: depends on the state
	}
	return nil
}

// highestOffset estimates the length to which a command extends a string. Invalid arguments are reported later, when it is applied.
func highestOffset(c server.Command) (offset int64) {
	if c.Name() == "bitfield" {
		ops, _ := (&request{Command: c}).parseBitFieldOps()
		for _, s := range ops {
			offset = max(offset, s.offset/8)
		}
	} else if offset, _ = parseInteger(c.Arg(1)); c.Name() == "setbit" {
		offset /= 8
	}
	return min(max(offset, 0), stringBytesMax)
}

// pendingBytes returns an upper bound on the size of the pending entries that XREADGROUP adds.
func pendingBytes(c server.Command) int64 {
	x := streamRead{request: &request{Command: c}}
	if x.parseOptions() != nil {
		return 0
	}
	streams := int64(c.Len()-x.firstKey) / 2
	return min(x.count, poppedItemsMax) * streams * storedArgBytes
}

// allocationCache records the largest allocation seen for each script. Assuming the worst case for all scripts would allow only one
// per log entry. The cache is local to the process, and affects only the timing of proposals.
type allocationCache struct {
	seed  maphash.Seed
	slots [4096]atomic.Pointer[scriptAllocation]
}

type scriptAllocation struct {
	hash  uint64 // hash of the source, digest or function name
	bytes int64
}

// scriptEstimateMin limits bursts of a script that has allocated little so far. The estimate is a heuristic, not an upper bound.
const scriptEstimateMin = 256 << 10

var scriptAllocations = allocationCache{seed: maphash.MakeSeed()}

func (a *allocationCache) estimate(c server.Command) int64 {
	hash := maphash.Bytes(a.seed, c.Bytes(0))
	if known := a.slots[hash%uint64(len(a.slots))].Load(); known != nil && known.hash == hash {
		return max(known.bytes, scriptEstimateMin)
	}
	return math.MaxInt64
}

func (a *allocationCache) record(c server.Command, bytes int64) {
	hash := maphash.Bytes(a.seed, c.Bytes(0))
	slot := &a.slots[hash%uint64(len(a.slots))]
	if known := slot.Load(); known == nil || known.hash != hash || known.bytes < bytes {
		slot.Store(&scriptAllocation{hash, bytes})
	}
}

// deepCopy returns a collection that shares no memory with c. Sharing between keys is lost when a snapshot is loaded, so a state
// within the memory limit could otherwise exceed it after a restart.
func (r *request) deepCopy(c collection) collection {
	encoded := bytes.NewBuffer(make([]byte, 0, encodedBytes(c)))
	out := &writer{Writer: bufio.NewWriter(encoded)}
	c.write(out)
	_ = out.Flush() // cannot fail
	r.countAllocation(encoded.Len() + elementCount(c)*elementOverhead)
	clone := c.empty()
	in := &reader{Reader: bufio.NewReader(encoded)}
	clone.read(in)
	if in.err != nil {
		panic(fmt.Sprintf("kv: a collection cannot be decoded from its own encoding: %v", in.err))
	}
	*clone.meta() = *c.meta()
	return clone
}
