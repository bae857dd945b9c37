package value

import (
	"fmt"
	"sync"
	"time"
	"unsafe"
)

// The note of a time is the name of its zone in the time zone database, or an array with the name
// and the offset of a fixed zone. UTC has no note. Neither has time.Local, which is a setting of the
// host, and therefore becomes UTC.

// zone identifies a time.Location.
type zone struct {
	name    string
	offset  int // in seconds; only if isFixed is set
	isFixed bool
}

// locationsMax limits the cache of locations, because clients may choose the names of fixed zones.
const locationsMax = 4096

// locations lets all decoded times of a zone share one location. It has nil for an unknown zone,
// because each search for one opens several files.
var locations = struct {
	sync.Mutex
	byZone map[zone]*time.Location
}{byZone: map[zone]*time.Location{}}

// location returns nil if this host does not have the zone's rules.
func (z zone) location() *time.Location {
	locations.Lock()
	defer locations.Unlock()
	if known, isKnown := locations.byZone[z]; isKnown {
		return known
	}

	location := time.FixedZone(z.name, z.offset)
	if !z.isFixed {
		location, _ = time.LoadLocation(z.name)
	}
	if location == time.UTC || location == time.Local { // for "UTC", "" and "Local"
		location = nil
	}

	if len(locations.byZone) == locationsMax {
		clear(locations.byZone)
	}
	locations.byZone[z] = location
	return location
}

// keepsZone reports whether a time needs a note. The zero time may have a zone too.
func (e *encoder) keepsZone(at *time.Time) bool {
	return e.notes != NoNotes && at.Location() != time.UTC && at.Location() != time.Local
}

// noteZone appends the note of a time.
func (e *encoder) noteZone(at *time.Time) {
	e.startNote()

	name := at.Location().String()
	abbreviation, offset := at.Zone()
	if name != abbreviation || hasTransitions(at) {
		if (zone{name: name}).location() != nil {
			e.text(name)
			return
		}
		e.lose(fmt.Errorf("has a time in the zone %q, which time.LoadLocation cannot load, so a "+
			"restart would lose its rules. Use a zone of the time zone database", name))
	}

	e.head(majorArray, 2)
	e.text(abbreviation)
	e.int(int64(offset))
}

func hasTransitions(at *time.Time) bool {
	start, end := at.ZoneBounds()
	return !start.IsZero() || !end.IsZero()
}

// decodeZoned decodes the note of a time, and the time.
func (t *Type) decodeZoned(d *decoder, at unsafe.Pointer) {
	z := zone{isFixed: d.isNext(majorArray)}
	if z.isFixed {
		d.head()
	}
	z.name = string(d.stringBytes(t))
	if z.isFixed {
		z.offset = int(d.int(t))
	}
	t.decode(d, at)
	if d.err != nil || t.kind != KindTime {
		return
	}

	location := z.location()
	if location == nil {
		d.err = fmt.Errorf("value: the state has a time in the zone %q, which this host does not "+
			"know: import time/tzdata in the program, or update the host's zone files", z.name)
		return
	}
	*(*time.Time)(at) = (*time.Time)(at).In(location)
}
