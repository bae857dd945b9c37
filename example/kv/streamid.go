package main

import (
	"cmp"
	"encoding/binary"
	"errors"
	"math"
	"strconv"
	"strings"
)

var (
	errStreamID   = errors.New("ERR Invalid stream ID specified as stream command argument")
	errRangeStart = errors.New("invalid start ID for the interval")
	errRangeEnd   = errors.New("invalid end ID for the interval")
)

// streamID identifies a stream entry by a millisecond timestamp and a sequence number. No entry has the zero ID.
type streamID struct{ millis, sequence uint64 }

var lowestID, highestID = streamID{}, streamID{math.MaxUint64, math.MaxUint64}

// idBytesMax is the maximum length of a formatted ID.
const idBytesMax = 41

func (id streamID) compare(other streamID) int {
	return cmp.Or(cmp.Compare(id.millis, other.millis), cmp.Compare(id.sequence, other.sequence))
}

func (id streamID) isBefore(other streamID) bool { return id.compare(other) < 0 }

// sortKey returns a string that has the order of the ID.
func (id streamID) sortKey() string {
	var key [16]byte
	binary.BigEndian.PutUint64(key[:8], id.millis)
	binary.BigEndian.PutUint64(key[8:], id.sequence)
	return string(key[:])
}

// next returns the following ID, wrapping around after highestID.
func (id streamID) next() streamID {
	if id.sequence++; id.sequence == 0 {
		id.millis++
	}
	return id
}

func (id streamID) previous() streamID {
	if id.sequence--; id.sequence == math.MaxUint64 {
		id.millis--
	}
	return id
}

func (id streamID) String() string {
	text := strconv.AppendUint(make([]byte, 0, idBytesMax), id.millis, 10)
	return string(strconv.AppendUint(append(text, '-'), id.sequence, 10))
}

func (w *writer) id(id streamID) {
	w.uvarint(id.millis)
	w.uvarint(id.sequence)
}

func (r *reader) id() streamID { return streamID{r.uvarint(), r.uvarint()} }

// parseID parses an ID. sequence is the default if text has no sequence number.
func parseID(text string, sequence uint64) (streamID, error) {
	first, second, hasSequence := strings.Cut(text, "-")
	millis, err := strconv.ParseUint(strings.TrimPrefix(first, "+"), 10, 64)
	if hasSequence && err == nil {
		sequence, err = strconv.ParseUint(strings.TrimPrefix(second, "+"), 10, 64)
	}
	if err != nil {
		return lowestID, errStreamID
	}
	return streamID{millis, sequence}, nil
}

// parseBound is like parseID but also accepts - and + for the lowest and highest ID.
func parseBound(text string, sequence uint64) (streamID, error) {
	switch text {
	case "-":
		return lowestID, nil
	case "+":
		return highestID, nil
	}
	return parseID(text, sequence)
}

// idRange is an inclusive range of IDs.
type idRange struct{ first, last streamID }

var allIDs = idRange{lowestID, highestID}

// after returns the range of all higher IDs.
func after(id streamID) idRange {
	if id == highestID {
		return idRange{highestID, lowestID}
	}
	return idRange{id.next(), highestID}
}

// parseRange parses the bounds of a range. A "(" prefix makes a bound exclusive.
func parseRange(start, end string) (ids idRange, err error) {
	if text, isOpen := strings.CutPrefix(start, "("); !isOpen {
		ids.first, err = parseBound(text, 0)
	} else if ids.first, err = parseID(text, 0); ids.first == highestID {
		err = errRangeStart
	} else {
		ids.first = ids.first.next()
	}
	if err != nil {
		return ids, err
	}
	if text, isOpen := strings.CutPrefix(end, "("); !isOpen {
		ids.last, err = parseBound(text, math.MaxUint64)
	} else if ids.last, err = parseID(text, math.MaxUint64); err == nil && ids.last == lowestID {
		err = errRangeEnd
	} else {
		ids.last = ids.last.previous()
	}
	return ids, err
}

// parseIDs parses the arguments starting at first as IDs. On error it also returns the IDs parsed so far.
func (r *request) parseIDs(first int) ([]streamID, error) {
	ids := make([]streamID, 0, r.Len()-first)
	for i := first; i < r.Len(); i++ {
		id, err := parseID(r.Arg(i), 0)
		if err != nil {
			return ids, err
		}
		ids = append(ids, id)
	}
	return ids, nil
}
