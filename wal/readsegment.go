package wal

import "fmt"

// readChain replays the segments in order. As an optimization, background goroutines read and checksum (prescan) the
// next few segments in parallel.
func (r *recovery) readChain() error {
	for _, f := range r.chain {
		r.bytesTotal += f.readEnd()
	}
	defer func() {
		for _, f := range r.chain {
			f.scan.prescanned.wait()
		}
	}()
	// The read buffer and the memory of the prescans are reused from segment to segment.
	var buffer []byte
	prescans := make([]*prescan, r.log.prescanCount())
	for i, f := range r.chain {
		if f.scan.prescanned != nil {
			r.addProgress(f.scan.prescanned.wait())
		} else {
			for k, next := range r.chain[i+1 : min(i+1+len(prescans), len(r.chain))] {
				next.prescan(next.readEnd(), prescans[k])
				prescans[k] = next.scan.prescanned
			}
		}
		f.scan.progress, f.scan.array = r.addProgress, buffer
		r.checkLink(f, i)
		if err := r.readSegment(f, i == len(r.chain)-1); err != nil {
			return fmt.Errorf("wal: read segment %d: %w", f.id, err)
		}
		buffer = f.scan.array
		f.scan.buf, f.scan.array, f.scan.prescanned = nil, nil, nil
	}
	// Check whether the log ends before the position in the superblock, or files are truncated or missing. A crash
	// causes neither.
	r.detectLostTail()
	if r.log.o.Progress != nil && len(r.chain) > 0 {
		r.log.o.Progress(r.bytesTotal, r.bytesTotal)
	}
	return nil
}

// readSegment replays the frames of one segment. For the newest segment it also sets r.end, r.durable and
// r.headersAfterEnd.
//
// The meaning of a missing or invalid frame depends on its offset:
//
//   - After the fsynced part of the segment, it is the end of the log or a torn write. Reading stops, even if valid
//     frames follow.
//   - Within the fsynced part, it is corruption. The region is recorded as lost, and reading continues after it.
func (r *recovery) readSegment(f *segmentFile, newest bool) error {
	c := &cursor{recovery: r, file: f, newest: newest, at: sectorBytes, knownEnd: -1, goodEnd: sectorBytes}
	if !f.hasHeader {
		c.preamble = preambleCorrupt
	}
	r.durable, r.headersAfterEnd = 0, false
	for f.sealedEnd < 0 || c.at < f.sealedEnd {
		more, err := c.step()
		if err != nil {
			return err
		}
		if !more {
			break
		}
	}
	c.checkPreambleEnd() // a segment may be sealed right after its preamble
	r.end = alignUp(c.at, sectorBytes)
	if !newest {
		return nil
	}
	durableEnd, err := c.knownDurable()
	if err != nil {
		return err
	}
	r.durable = min(durableEnd, r.end)
	if c.headersFollow || c.knownEnd < 0 || c.concurrentWriter {
		_, r.headersAfterEnd, err = f.scan.highestDurable(r.end)
	}
	return err
}

// cursor is the read position in one segment.
type cursor struct {
	*recovery
	file   *segmentFile
	newest bool
	// at is the file offset of the next frame.
	at       int64
	preamble preambleState
	// seenDurable is the highest durable offset in the frames replayed so far. knownEnd caches the result of
	// knownDurable; it is -1 before the first call.
	seenDurable, knownEnd int64
	// headersFollow is set if knownDurable found valid frame headers at or after the cursor.
	headersFollow bool
	// goodEnd is the offset after the last replayed frame.
	goodEnd int64
	// reread is set once the read buffer has been discarded because of a concurrent writer.
	reread bool
}

// preambleState tracks the cursor's progress through the segment's preamble: the segment header and the checkpoints of
// all groups.
type preambleState uint8

const (
	preambleIntact  preambleState = iota // inside the preamble; all headers so far are valid
	preambleCorrupt                      // inside the preamble; a segment or frame header is corrupt
	preamblePassed                       // past the preamble
)

// step reads the frame or padding at the cursor and advances. It reports false at the end of the log.
func (c *cursor) step() (bool, error) {
	status, h, payload, err := c.file.scan.readFrame(c.at)
	if err != nil {
		return false, err
	}
	c.checkPreambleEnd()
	inOrder := status != frameNone && (c.sequence == 0 || h.sequence == c.sequence)
	if inOrder && status == frameValid {
		return true, c.replayFrame(&h, payload, c.file.scan.locations, false)
	}
	if status == frameNone { // no valid frame header
		skipped, err := c.skipPadding()
		if skipped || err != nil {
			return skipped, err
		}
	}

	// The expected frame is not here. Whether that is corruption depends on how far the segment was fsynced.
	durableEnd, err := c.knownDurable()
	if err != nil {
		return false, err
	}
	if status != frameNone && h.sequence > c.sequence && c.goodEnd < durableEnd {
		// Frames are missing, so the zeros that were skipped as padding are corruption.
		c.at, status = c.goodEnd, frameNone
	}
	if c.at >= durableEnd {
		// This is the end of the log, possibly followed by a torn write.
		return false, c.checkEndReadable(status, &h)
	}
	if c.concurrentWriter && !c.reread {
		// Inspect is reading the log of a running node, so the buffer may be stale. Read again from the last good
		// frame: the bytes below knownEnd no longer change.
		c.reread, c.at = true, c.goodEnd
		c.file.scan.buf = nil
		return true, nil
	}

	// Fsynced data is corrupt.
	if inOrder {
		// Only the payload is affected, so the header still identifies the lost entries.
		c.replay.addLostRegion(&lostRegion{file: segmentName(c.file.id), offset: c.at, groupsKnown: true,
			expected: fmt.Sprintf("frame %d with %d bytes", h.sequence, h.frameBytes()),
			found:    "a checksum mismatch"})
		return true, c.replayFrame(&h, nil, nil, true)
	}
	if c.preamble == preambleIntact {
		c.preamble = preambleCorrupt
	}
	return c.skipCorruption(status, &h, durableEnd)
}

// replayFrame applies the next frame in sequence and advances past it.
func (c *cursor) replayFrame(h *header, payload []byte, locations []location, lost bool) error {
	if observe := c.replay.observe; observe != nil {
		if err := observe(h, payload, locations, c.file.segment, c.at); err != nil {
			return err
		}
	}
	if err := c.replay.apply(h, payload, locations, c.file.segment, lost); err != nil {
		return err
	}
	c.sequence = h.sequence + 1
	c.seenDurable = max(c.seenDurable, int64(h.durable))
	c.at += h.frameBytes()
	c.goodEnd, c.lastFrameCorrupt = c.at, lost
	return nil
}

// skipPadding skips the zeros that pad a write to a sector boundary.
func (c *cursor) skipPadding() (bool, error) {
	next := alignUp(c.at, sectorBytes)
	zero, err := c.file.scan.isPadding(c.at, next)
	if zero && err == nil {
		c.at = next
	}
	return zero, err
}

// knownDurable returns the offset up to which the segment is known to have been fsynced. For a sealed segment, the next
// segment's header has this offset. Otherwise it is the highest offset recorded in any header or in the superblock.
func (c *cursor) knownDurable() (int64, error) {
	if c.file.sealedEnd >= 0 {
		return c.file.sealedEnd, nil
	}
	if c.knownEnd >= 0 {
		return c.knownEnd, nil
	}
	// Each frame header records the fsynced offset at the time of its write. Search the rest of the file for the
	// highest such offset.
	end, headers, err := c.file.scan.highestDurable(c.at)
	if err != nil {
		return 0, err
	}
	c.headersFollow = headers
	end = max(end, c.seenDurable, c.file.syncedEnd)
	if c.super != nil && c.super.segment == c.file.id {
		end = max(end, c.super.durable)
	}
	c.knownEnd = end
	return end, nil
}

// checkEndReadable returns the I/O error, if any, from reading the bytes at the apparent end of the log. Unreadable
// bytes may contain an acknowledged append, so they must not be discarded as a torn write. The error is ignored if a
// clean shutdown recorded this offset as the end. With Options.FenceUnreadableEnd, it counts as a lost tail.
func (c *cursor) checkEndReadable(status frameStatus, h *header) error {
	if s := c.super; s != nil && s.clean && s.segment == c.file.id && s.durable == c.at {
		return nil
	}
	size := int64(frameHeaderBytes)
	if status != frameNone {
		size = h.frameBytes()
	}
	err := c.file.scan.readError(c.at, c.at+size)
	if err == nil || !c.log.o.FenceUnreadableEnd {
		return err
	}

	c.replay.addLostRegion(&lostRegion{file: segmentName(c.file.id), offset: c.at, expected: "a frame or the end of the log",
		found: "a read error: " + err.Error()})
	return nil
}

// checkPreambleEnd handles the cursor reaching the end of the preamble. An intact preamble lists all existing groups,
// so any other group is dropped.
func (c *cursor) checkPreambleEnd() {
	if c.preamble == preamblePassed || c.at < c.file.preambleEnd {
		return
	}
	if c.preamble == preambleIntact && c.sequence == c.file.sequenceAfterPreamble {
		c.replay.dropGroupsWithoutCheckpoint(c.file.id, c.sequence)
	}
	c.preamble = preamblePassed
}

// skipCorruption records a lost region and advances to the next valid header, or to the end of the durable part. In
// the newest segment it also accepts a header right at that end, because that frame may be the one that
// recorded the end as durable.
func (c *cursor) skipCorruption(status frameStatus, h *header, durableEnd int64) (bool, error) {
	from, at := c.at, c.at
	limit := durableEnd
	if c.newest && c.file.sealedEnd < 0 {
		limit += frameAlign
	}
	if status == frameNone || h.sequence < c.sequence {
		at += frameAlign
	}
	next := header{}
	for {
		var err error
		if at, next, err = c.file.scan.findHeader(at, limit); err != nil {
			return false, err
		}
		if at >= min(limit, c.file.scan.size) || next.sequence >= c.sequence {
			break
		}
		at += frameAlign
	}
	region := &lostRegion{file: segmentName(c.file.id), offset: from, firstLost: c.sequence,
		expected: fmt.Sprintf("frame %d", c.sequence), found: "no valid frame header"}
	found := next.sequence != 0 && at < limit
	if !found && c.superblockCovers() {
		return false, nil // detectLostTail records the loss
	}
	if found {
		region.lastLost = next.sequence - 1
		region.found += fmt.Sprintf(" before offset %d", at)
		c.sequence, c.at = next.sequence, at
	} else {
		c.at = durableEnd
	}
	if c.file.hasHeader && c.preamble != preamblePassed {
		region.preamble = c.file.id
	}
	c.replay.addLostRegion(region)
	return found, nil
}

// superblockCovers reports whether this is the newest segment and the superblock records frames in it beyond
// the cursor.
func (c *cursor) superblockCovers() bool {
	return c.newest && c.super != nil && c.super.segment == c.file.id && c.super.sequence > c.sequence
}

// checkLink records a lost region if f, segment i of the chain, has no valid header or if the segment before it
// is missing. It sets the sequence that the first frame of f must have.
func (r *recovery) checkLink(f *segmentFile, i int) {
	if last := r.replay.lastRegion(); last != nil && last.lastLost == 0 && f.hasHeader {
		last.lastLost = max(f.firstSequence, 1) - 1
	}
	if !f.hasHeader {
		r.sequence = 0
		r.replay.addLostRegion(&lostRegion{file: segmentName(f.id), expected: "a segment header",
			found: "invalid data", groupsKnown: true})
		return
	}
	if i > 0 && r.chain[i-1].id != f.previous {
		r.replay.addLostRegion(&lostRegion{file: segmentName(f.previous), expected: "a segment",
			found: "no file", firstLost: r.sequence, lastLost: f.firstSequence - 1})
	}
	r.sequence = f.firstSequence
}

// readEnd returns the offset up to which a segment of the chain is read.
func (f *segmentFile) readEnd() int64 {
	if f.sealedEnd >= 0 {
		return f.sealedEnd
	}
	return f.scan.size
}

func (r *recovery) addProgress(n int) {
	const step = 64 << 20
	r.bytesRead += int64(n)
	if r.log.o.Progress != nil && r.bytesRead-r.bytesReported >= step {
		r.bytesReported = r.bytesRead
		r.log.o.Progress(min(r.bytesRead, r.bytesTotal), r.bytesTotal)
	}
}
