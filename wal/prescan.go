package wal

import "runtime"

const (
	// prescansMax is how many segments are prescanned in parallel with the one that is replayed.
	prescansMax = 3
	// prescanBytes roughly bounds the memory for the frames of one prescan.
	prescanBytes = 16 << 20
)

// prescan holds the frames of a segment that a goroutine has read and verified ahead of the replay: valid
// frames from the start of the segment on, and the padding between them. It stops at anything else, or at
// prescanBytes. From there the replay reads the file itself, so only the replay judges corruption.
type prescan struct {
	frames    []scannedFrame
	locations []location
	heads     []byte
	// next is the index of the frame that the replay will most likely ask for next.
	next  int
	done  chan struct{}
	array []byte
}

// scannedFrame is a whole frame, or padding up to the end of a sector.
type scannedFrame struct {
	header  header
	offset  int64
	padding bool
	// locations and heads are the ends of this frame's parts in prescan.locations and prescan.heads.
	locations, heads int
}

const (
	scannedFrameBytes = 160
	locationBytes     = 24
)

// prescanCount returns how many prescans run at once: none with Options.Inline.
func (l *Log) prescanCount() int {
	if l.o.Inline {
		return 0
	}
	return min(runtime.GOMAXPROCS(0)-1, prescansMax)
}

// prescan starts a goroutine that reads the segment up to end. It reuses the memory of used, which may be nil.
func (f *segmentFile) prescan(end int64, used *prescan) {
	p := &prescan{done: make(chan struct{})}
	if used != nil {
		p.frames, p.locations, p.heads = used.frames[:0], used.locations[:0], used.heads[:0]
		p.array = used.array
	}
	f.scan.prescanned = p
	s := scanner{file: f.file, salt: f.salt, size: f.scan.size, array: p.array}
	go func() {
		defer close(p.done)
		for at := int64(sectorBytes); at >= 0 && at < end && p.bytes() < prescanBytes; {
			at = p.scanAt(&s, at)
		}
		p.array = s.array
	}()
}

func (p *prescan) bytes() int {
	return len(p.frames)*scannedFrameBytes + len(p.locations)*locationBytes + len(p.heads)
}

// scanAt adds the frame or padding at an offset and returns where it ends. It returns -1 for anything else.
func (p *prescan) scanAt(s *scanner, at int64) int64 {
	status, h, payload, err := s.readFrame(at)
	f := scannedFrame{header: h, offset: at, padding: status == frameNone}
	end := alignUp(at, sectorBytes)
	switch {
	case err != nil || len(s.readErrors) > 0 || status == frameBadPayload:
		return -1
	case status == frameValid:
		p.locations = append(p.locations, s.locations...)
		p.heads = append(p.heads, payload[:h.headBytes]...)
		end = at + h.frameBytes()
	default:
		zero, err := s.isPadding(at, end)
		if !zero || err != nil || len(s.readErrors) > 0 {
			return -1
		}
	}
	f.locations, f.heads = len(p.locations), len(p.heads)
	p.frames = append(p.frames, f)
	return end
}

// at returns the frame or padding at an offset, with the frame's head and locations. It returns nil if the
// prescan has not read that offset.
func (p *prescan) at(offset int64) (f *scannedFrame, head []byte, locations []location) {
	if p == nil {
		return nil, nil, nil
	}
	for p.next < len(p.frames) && p.frames[p.next].offset < offset {
		p.next++
	}
	if p.next == len(p.frames) || p.frames[p.next].offset != offset {
		return nil, nil, nil
	}
	before := scannedFrame{}
	if p.next > 0 {
		before = p.frames[p.next-1]
	}
	f = &p.frames[p.next]
	locations = p.locations[before.locations:f.locations:f.locations] // capped: the rest belongs to later frames
	return f, p.heads[before.heads:f.heads], locations
}

// wait waits for the goroutine and returns roughly how many bytes it has read.
func (p *prescan) wait() int {
	if p == nil {
		return 0
	}
	<-p.done
	if len(p.frames) == 0 {
		return 0
	}
	return int(p.frames[len(p.frames)-1].offset)
}
