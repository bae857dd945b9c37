package drive

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"
)

// Each change of the disk's state (hung, resumed, full, recovered) causes exactly one event and one log line.
func TestDiskEventsAreReportedOnce(t *testing.T) {
	f, d := newFake(t, 1)
	var log strings.Builder
	d.Node.Logger = slog.New(slog.NewTextHandler(&log, nil))
	for _, step := range []struct {
		name          string
		full, stopped bool
		syncing       time.Duration
		want          []string
	}{
		{name: "healthy"},
		{name: "slow fsync", syncing: 5 * time.Millisecond},
		{name: "fsync hangs", syncing: 11 * time.Millisecond, want: []string{DiskHung}},
		{name: "fsync still hangs", syncing: time.Second},
		{name: "fsync returns", want: []string{DiskResumed}},
		{name: "no space for a segment", full: true, want: []string{DiskFull}},
		{name: "an append waits for space", stopped: true},
		{name: "space is freed", want: []string{DiskSpaceRecovered}},
		{name: "healthy again"},
	} {
		d.Node.SetWaitingForSpace(step.stopped)
		d.Node.watchDisk(step.full, step.syncing)
		if got := f.takeEvents(); !slices.Equal(got, step.want) {
			t.Errorf("%s: events = %v, want %v", step.name, got, step.want)
		}
		if strings.Count(log.String(), "\n") != len(step.want) {
			t.Errorf("%s: logged %q, want %d lines", step.name, log.String(), len(step.want))
		}
		log.Reset()
	}
}
