package wal

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/system/vfs"
)

// InspectOptions configures [Inspect]. Dir is required.
type InspectOptions struct {
	// FS is the file system. Nil means the OS file system.
	FS vfs.FS
	// Dir is the directory of the log.
	Dir string
	// Visit, if not nil, is called for each frame in log order, and for each unreadable region. If it returns an error,
	// Inspect stops and returns that error. The frame is valid until Visit returns.
	Visit func(*Frame) error
	// Progress, if not nil, is called after about every 64 MiB read, with the bytes read and the
	// bytes to read.
	Progress func(done, total int64)
	// FenceUnreadableEnd is like the field of [Options].
	FenceUnreadableEnd bool
}

const (
	// inspectPasses bounds how often a log is read again until two passes agree about the damage. scanDirAttempts
	// bounds how often a changing directory is listed.
	inspectPasses   = 6
	scanDirAttempts = 20
)

// Inspect reads and verifies a whole log and reports its contents. It uses the same code as Open, so both detect the
// same corruption. Corruption is listed in the report and is not an error. An error means that the directory could not
// be read or that Visit failed.
//
// Inspect opens files read-only and takes no lock, so another process may write the log meanwhile. A write in
// progress or a segment that is being freed can look like corruption. Therefore a log that looks corrupt is read
// again, and only corruption that both passes find is reported.
func Inspect(o InspectOptions) (*Report, error) {
	report, err := inspectOnce(o)
	o.Visit = nil
	for pass := 1; err == nil && !report.noFindings(); pass++ {
		previous := report
		report, err = inspectOnce(o)
		if err != nil || report.noFindings() || report.sameAs(previous) {
			break
		}
		if pass == inspectPasses {
			if report.keepConfirmed(previous); report.noFindings() {
				return nil, fmt.Errorf("wal: %s changes faster than it can be read", o.Dir)
			}
			break
		}
	}
	return report, err
}

// inspection is one pass over a log.
type inspection struct {
	*recovery
	visit  func(*Frame) error
	report Report
	// segments has an element for each segment that frames were seen in.
	segments map[uint64]*SegmentReport
	// regionsVisited counts the lost regions that visitRegions has handled. damagedFrames maps the region of
	// each frame with a bad payload to the frame's header.
	regionsVisited int
	damagedFrames  map[*lostRegion]header
}

// inspectOnce reads the log one time.
func inspectOnce(o InspectOptions) (*Report, error) {
	n, err := startInspection(o)
	if err != nil {
		return nil, err
	}
	err = n.run()
	if err = cmp.Or(err, n.close()); err != nil {
		return nil, err
	}
	return &n.report, nil
}

// startInspection surveys the directory. While a log is written, names and headers are not read at the same
// moment. So it repeats the scan until no segment has appeared or disappeared meanwhile, and the chain has no
// gaps or the same gaps as before.
func startInspection(o InspectOptions) (*inspection, error) {
	before := ""
	for try := 1; ; try++ {
		n := newInspection(o)
		stable, err := n.scanDirOnce()
		if err != nil {
			return nil, cmp.Or(err, n.close())
		}
		gaps := n.gaps()
		if stable && (gaps == "" || gaps == before) || try == scanDirAttempts {
			return n, nil
		}
		before = gaps
		if err := n.close(); err != nil {
			return nil, err
		}
	}
}

func newInspection(o InspectOptions) *inspection {
	l := newLog(Options{FS: readOnlyFS{orOS(o.FS)}, Dir: o.Dir, Repair: true, Inline: true, Now: time.Now,
		Progress: o.Progress, Logger: slog.New(slog.DiscardHandler), FenceUnreadableEnd: o.FenceUnreadableEnd}, nil)
	n := &inspection{visit: o.Visit, segments: make(map[uint64]*SegmentReport),
		damagedFrames: make(map[*lostRegion]header)}
	n.recovery = &recovery{log: l, sequence: 1, concurrentWriter: true,
		replay: &replay{log: l, info: make(map[*Group]*groupReplay), observe: n.observe}}
	return n
}

// scanDirOnce reads the superblock, then the segment headers. In that order, everything that the superblock
// records was durable before the segments are read. It reports whether the list of segments stayed the same.
func (n *inspection) scanDirOnce() (stable bool, _ error) {
	var err error
	if n.super, err = n.log.super.open(n.log.o.FS, n.log.o.Dir, true); err != nil {
		return false, err
	}
	n.dirScan, err = scanDir(n.log.o.FS, n.log.o.Dir, n.super, os.O_RDONLY)
	if err != nil {
		return false, err
	}
	names, err := n.log.o.FS.List(n.log.o.Dir)
	if err != nil {
		return false, fmt.Errorf("wal: list %s: %w", n.log.o.Dir, err)
	}
	var before, after []string
	for _, f := range n.files {
		before = append(before, segmentName(f.id))
	}
	for _, name := range names {
		if _, ok := parseSegmentName(name); ok {
			after = append(after, name)
		}
	}
	return slices.Equal(before, after), n.buildChain()
}

// gaps describes the breaks in the chain of segments. It is empty if there are none.
func (n *inspection) gaps() string {
	var b strings.Builder
	for i, f := range n.chain {
		if !f.hasHeader || i > 0 && n.chain[i-1].id != f.previous {
			fmt.Fprint(&b, f.id, f.hasHeader, " ")
		}
	}
	return b.String()
}

func (n *inspection) close() error {
	return cmp.Or(n.closeUnusedFiles(), n.log.super.close())
}

// run reads the log as Open with Options.Repair does.
func (n *inspection) run() error {
	unreadable := n.checkNewLog()
	if _, ok := errors.AsType[*CorruptionError](unreadable); unreadable != nil && !ok {
		return unreadable
	}
	if err := n.readChain(); err != nil {
		return err
	}
	unreadable = cmp.Or(unreadable, n.checkGroupsKnown())
	if err := n.visitRegions(nil); err != nil {
		return err
	}
	if err := n.fenceCorruptGroups(); err != nil {
		return err
	}
	if err := n.findTorn(); err != nil {
		return err
	}
	n.fillReport()
	if d, ok := errors.AsType[*CorruptionError](unreadable); ok {
		n.report.Damage = append(n.report.Damage, d)
	}
	return nil
}
