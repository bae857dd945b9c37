package drive

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"
)

// Subscribers and the log are told once that a sync hangs or returns, and that the log has no room or some again.
func TestDiskIsToldOnce(t *testing.T) {
	f, d := newFake(t, 1)
	var log strings.Builder
	d.Node.Logger = slog.New(slog.NewTextHandler(&log, nil))
	for _, step := range []struct {
		name          string
		full, stopped bool
		syncing       time.Duration
		want          []string
	}{
		{name: "all is well"},
		{name: "a sync takes a while", syncing: 5 * time.Millisecond},
		{name: "too long", syncing: 11 * time.Millisecond, want: []string{DiskHung}},
		{name: "and longer", syncing: time.Second},
		{name: "it returns", want: []string{DiskResumed}},
		{name: "the log has no room for a segment", full: true, want: []string{DiskFull}},
		{name: "an append waits for room", stopped: true},
		{name: "there is some", want: []string{DiskSpaceRecovered}},
		{name: "all is well again"},
	} {
		d.Node.SetWaitingForSpace(step.stopped)
		d.Node.watchDisk(step.full, step.syncing)
		if got := f.told(); !slices.Equal(got, step.want) {
			t.Errorf("%s: told %v, want %v", step.name, got, step.want)
		}
		if strings.Count(log.String(), "\n") != len(step.want) {
			t.Errorf("%s: logged %q, want %d lines", step.name, log.String(), len(step.want))
		}
		log.Reset()
	}
}
