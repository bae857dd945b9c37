package boltfile

import (
	"reflect"
	"time"

	"go.etcd.io/bbolt"
	"golang.org/x/sync/errgroup"
)

// A window is the part of a commit that is passed to the disk at once. It ends after windowBytes, or after a number of seeks, which are
// writes that do not continue the previous one. That number grows from windowSeeksMin until the recent seeks take at most
// windowsPerSecond, because small windows would limit the throughput under a heavy load.
const (
	windowBytes      = 1 << 20
	windowSeeksMin   = 16
	windowsPerSecond = 64
)

// writeFunc is the type of the function through which bbolt writes pages.
type writeFunc = func(pages []byte, offset int64) (int, error)

// Pace makes the commits of db call writeBack after each window of pages. bbolt would otherwise pass an entire commit to the disk at
// once, and the fsyncs of the WAL would queue behind it. writeBack runs while bbolt writes the next window, and its error fails this
// commit and all later ones. Pace must not be called during a transaction, and has no effect while db.NoSync is set.
//
// The windows have no effect on overlayfs, so a container needs a volume for its data.
//
// bbolt has no option for this, so Pace wraps the unexported function through which it writes. If a program links a version without
// that function, Pace does nothing, and TestPace fails. Durability does not depend on it: bbolt still writes and fsyncs every page.
func Pace(db *bbolt.DB, writeBack func() error) {
	field := reflect.ValueOf(db).Elem().FieldByName("ops")
	if field.Kind() == reflect.Struct {
		field = field.FieldByName("writeAt")
	}
	if !field.IsValid() || field.Type() != reflect.TypeFor[writeFunc]() {
		return
	}

	hook := (*writeFunc)(field.Addr().UnsafePointer())
	p := &pacer{db: db, writeAt: *hook, writeBack: writeBack, windowSeeks: windowSeeksMin}
	*hook = p.write
}

// pacer divides the writes of commits into windows. bbolt's write lock guards it.
type pacer struct {
	db          *bbolt.DB
	writeAt     writeFunc
	writeBack   func() error
	writingBack errgroup.Group // runs writeBack for the previous window

	end          int64 // the offset after the last write
	bytes, seeks int   // the contents of the current window
	windowSeeks  int   // the limit of seeks

	committedAt time.Time // when the previous commit ended
	seeksSince  int       // the seeks since then
}

func (p *pacer) write(pages []byte, offset int64) (int, error) {
	// A commit writes its pages in ascending order and fsyncs them. It then takes effect with a meta page at the start of the file.
	isMeta := offset < p.end
	isFull := p.bytes >= windowBytes || p.seeks >= p.windowSeeks
	if isMeta || isFull {
		if err := p.writingBack.Wait(); err != nil {
			return 0, err
		}
		p.bytes, p.seeks = 0, 0
	}

	if isMeta {
		windows := max(1, time.Since(p.committedAt).Seconds()*windowsPerSecond)
		p.windowSeeks = max(windowSeeksMin, int(float64(p.seeksSince)/windows))
		p.committedAt, p.seeksSince = time.Now(), 0
	} else if isFull && !p.db.NoSync {
		p.writingBack.Go(p.writeBack)
	}

	if offset != p.end {
		p.seeks++
		p.seeksSince++
	}
	p.bytes += len(pages)
	p.end = offset + int64(len(pages))
	return p.writeAt(pages, offset)
}
