package main

import (
	"cmp"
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

// streamID names an entry of a stream: a time in milliseconds, and a number among the entries of that time. No entry has the zero ID.
type streamID struct{ millis, sequence uint64 }

var lowestID, highestID = streamID{}, streamID{math.MaxUint64, math.MaxUint64}

// idBytesMax is the length of the longest ID as a text.
const idBytesMax = 41

func (id streamID) compare(other streamID) int {
	return cmp.Or(cmp.Compare(id.millis, other.millis), cmp.Compare(id.sequence, other.sequence))
}

func (id streamID) isBefore(other streamID) bool { return id.compare(other) < 0 }

// next returns the following ID. After the highest comes the lowest.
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
	w.number(id.millis)
	w.number(id.sequence)
}

func (r *reader) id() streamID { return streamID{r.number(), r.number()} }

// parseID reads an ID. If the text has only the time, the ID gets the given sequence number.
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

// parseBound is parseID that also takes - and + for the lowest and the highest ID.
func parseBound(text string, sequence uint64) (streamID, error) {
	switch text {
	case "-":
		return lowestID, nil
	case "+":
		return highestID, nil
	}
	return parseID(text, sequence)
}

// idRange is the IDs from first to last, both included.
type idRange struct{ first, last streamID }

var allIDs = idRange{lowestID, highestID}

// after returns the range of all higher IDs.
func after(id streamID) idRange {
	if id == highestID {
		return idRange{highestID, lowestID}
	}
	return idRange{id.next(), highestID}
}

// parseRange reads the two ends of a range. An ID after an opening parenthesis is left out.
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

// ids reads the arguments from first on. With an error it returns the IDs before the argument that is none.
func (r *request) ids(first int) ([]streamID, error) {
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
