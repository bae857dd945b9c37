package memory

import (
	"context"
	"log/slog"
	"math"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"
	"testing/fstest"
	"testing/synctest"

	_ "github.com/connectraft/connect/internal/test/envtest" // clears the user's settings
)

func TestCgroupLimit(t *testing.T) {
	const v1, v2, none = "sys/fs/cgroup/memory/", "sys/fs/cgroup/", "9223372036854771712\n"
	for name, test := range map[string]struct {
		groups string
		files  map[string]string
		want   int64
	}{
		"no cgroups":      {"", nil, 0},
		"v2 in container": {"0::/\n", map[string]string{v2 + "memory.max": "1000\n"}, 1000},
		"v2 unlimited":    {"0::/a\n", map[string]string{v2 + "a/memory.max": "max\n"}, 0},
		"v2 of a parent":  {"0::/a/b\n", map[string]string{v2 + "a/b/memory.max": "3000\n", v2 + "a/memory.max": "2000\n"}, 2000},
		"v1":              {"5:cpu:/b\n4:memory:/a\n0::/\n", map[string]string{v1 + "a/memory.limit_in_bytes": "1000\n"}, 1000},
		"v1 unlimited":    {"4:memory:/\n", map[string]string{v1 + "memory.limit_in_bytes": none}, 0},
		"v1 of the host":  {"4:cpu,memory:/docker/1\n", map[string]string{v1 + "memory.limit_in_bytes": "1000\n"}, 1000},
		"malformed":       {"x\n::..\n", map[string]string{v2 + "memory.max": ""}, 0},
	} {
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(test.groups)}}
		for file, text := range test.files {
			root[file] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := cgroupLimit(root); got != test.want {
			t.Errorf("%s: %d, want %d", name, got, test.want)
		}
	}
}

func TestConfiguredLimitOverridesRuntimeLimit(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(5 << 30))
	if configured, other := Limit(7<<30), Limit(0); configured != 7<<30 || other != 5<<30 {
		t.Errorf("the limits are %d and %d, want 7 and 5 GiB", configured, other)
	}
}

func TestOwnLimitRequiresAnExplicitLimit(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	const gib, none = 1 << 30, math.MaxInt64
	for name, test := range map[string]struct {
		configured, ofRuntime int64
		cgroup                string
		want                  int64
	}{
		"no limit":             {0, none, "max", 0},
		"only the cgroup":      {0, none, "4294967296", 0},
		"limits.memory":        {3 * gib, none, "max", 3 * gib},
		"GOMEMLIMIT":           {0, 2 * gib, "4294967296", 2 * gib},
		"more than the cgroup": {8 * gib, none, "4294967296", 4 * gib},
	} {
		debug.SetMemoryLimit(test.ofRuntime)
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte("0::/\n")}, "sys/fs/cgroup/memory.max": {Data: []byte(test.cgroup)}}
		if got := ownLimit(test.configured, root); got != test.want {
			t.Errorf("%s: %d, want %d", name, got, test.want)
		}
	}
}

// Enforcing the limit of a hidden parent would stop the writes of a state that fills 75 % of it, and works.
func TestLimitOfHiddenParentOnlyWarns(t *testing.T) {
	const none = "9223372036854771712"
	for name, test := range map[string]struct {
		limit        int64
		hierarchical string
		warns        bool
	}{
		"hidden limit":     {0, "1073741824", true},
		"the same limit":   {1 << 30, "1073741824", false},
		"a higher limit":   {2 << 30, "1073741824", true},
		"unlimited parent": {0, none, false},
		"malformed":        {0, "", false},
	} {
		stat := "cache 4096\nhierarchical_memory_limit " + test.hierarchical + "\nhierarchical_memsw_limit 2147483648\n"
		root := fstest.MapFS{
			"proc/self/cgroup":                           {Data: []byte("4:memory:/task/container\n")},
			"sys/fs/cgroup/memory/memory.limit_in_bytes": {Data: []byte(none + "\n")},
			"sys/fs/cgroup/memory/memory.stat":           {Data: []byte(stat)},
		}
		if got := cgroupLimit(root); got != 0 {
			t.Errorf("%s: a limit of %d bytes is enforced", name, got)
		}

		if got := ownLimit(2<<30, root); test.warns && got != 1<<30 {
			t.Errorf("%s: garbage may use %d bytes, want the parent's limit", name, got)
		}

		var log strings.Builder
		WarnOfHiddenLimit(test.limit, root, slog.New(slog.NewTextHandler(&log, nil)))
		text := log.String()
		namesValue := strings.Contains(text, "limits.memory") && strings.Contains(text, "value=1024MiB")
		if namesValue != test.warns || (text != "") != test.warns {
			t.Errorf("%s: unexpected log %q", name, text)
		}
	}
}

// The kernel rounds a limit down to whole pages, so the same setting of limits.memory is slightly higher.
func TestVisibleLimitIsNotReportedAsHidden(t *testing.T) {
	root := fstest.MapFS{
		"proc/self/cgroup":                           {Data: []byte("4:memory:/\n")},
		"sys/fs/cgroup/memory/memory.limit_in_bytes": {Data: []byte("999997440\n")},
		"sys/fs/cgroup/memory/memory.stat":           {Data: []byte("hierarchical_memory_limit 999997440\n")},
	}

	var log strings.Builder
	WarnOfHiddenLimit(1e9, root, slog.New(slog.NewTextHandler(&log, nil)))
	if log.Len() > 0 {
		t.Errorf("got %q, want no warning", &log)
	}
}

func TestMonitorFullAndGCThresholds(t *testing.T) {
	const percent = 100 << 20
	m := NewMonitor(100*percent, slog.New(slog.DiscardHandler))
	for _, step := range []struct {
		name           string
		release        bool
		live, total    int64
		full, collects bool
	}{
		{name: "low usage", live: 30, total: 60},
		{name: "high total usage triggers a GC", live: 30, total: 75, collects: true},
		{name: "a burst", live: 30, total: 95, full: true, collects: true},
		{name: "the GC frees the burst", live: 30, total: 30},
		{name: "little was allocated since the collection", live: 69, total: 72},
		{name: "growth", live: 71, total: 71, full: true},
		{name: "too little is freed", live: 67, total: 67, full: true},
		{name: "enough is freed", live: 64, total: 64},
		{name: "growth again", live: 72, total: 72, full: true},
		{name: "Release raises the threshold", release: true, live: 79, total: 79},
		{name: "the raised threshold is exceeded", live: 81, total: 81, full: true},
		{name: "a second Release has no effect", release: true, live: 81, total: 81, full: true},
		{name: "memory is freed after Release", live: 60, total: 60},
		{name: "the normal threshold applies again", live: 71, total: 71, full: true},
	} {
		m.measure = func() usage { return usage{step.live * percent, step.total * percent} }
		if step.release {
			m.Release()
		} else {
			m.updateLocked()
		}
		collects := len(m.collect) > 0
		if collects {
			<-m.collect
		}
		if m.Full() != step.full || collects != step.collects {
			t.Errorf("%s: Full() = %v, GC requested = %v; want %v, %v", step.name, m.Full(), collects, step.full, step.collects)
		}
	}
}

func TestReservations(t *testing.T) {
	const percent = 100 << 20
	m := NewMonitor(100*percent, slog.New(slog.DiscardHandler))
	for _, step := range []struct {
		name                   string
		total, finished, bytes int64
		want                   bool
	}{
		{"a reservation within the limit", 30, 0, 30, true},
		{"the reservation that crosses the limit", 30, 0, 100, true},
		{"a reservation beyond the limit", 30, 0, 1, false},
		{"a large reservation while a GC is needed", 75, 130, 10, false},
		{"a small reservation while a GC is needed", 75, 0, 1, true},
	} {
		m.measure = func() usage { return usage{30 * percent, step.total * percent} }
		m.Unreserve(step.finished * percent)
		if got := m.Reserve(step.bytes*percent, m.reserved); got != step.want {
			t.Errorf("%s: unexpected Reserve = %v", step.name, got)
		}
	}
}

func TestStalledGroupBlocksNoOtherGroup(t *testing.T) {
	const limit = 10 << 30
	m := NewMonitor(limit, slog.New(slog.DiscardHandler))
	if !m.Reserve(limit, 0) || !m.Reserve(1, 0) {
		t.Error("Reserve = false for a group's first command, want true")
	}
	if m.Reserve(1, 1) {
		t.Error("Reserve = true for a group's second command, want false")
	}
}

func TestPressureRisesOnlyWhileTheHeapKeepsGrowing(t *testing.T) {
	const percent = 100 << 20
	m := NewMonitor(100*percent, slog.New(slog.DiscardHandler))
	for _, step := range []struct {
		name    string
		release bool
		live    int64
		want    Pressure
	}{
		{name: "a burst of writes skips no level", live: 82, want: WritesRejected},
		{name: "little growth", live: 86, want: WritesRejected},
		{name: "a burst of timers skips no level", live: 93, want: TimersSuspended},
		{name: "no growth", live: 93, want: TimersSuspended},
		{name: "effect results grow the state", live: 99, want: EffectsPaused},
		{name: "data is deleted", live: 90, want: TimersSuspended},
		{name: "the operator resumes timers", release: true, live: 90, want: WritesRejected},
		{name: "timers grow the state", live: 96, want: TimersSuspended},
		{name: "too little is freed", live: 94, want: TimersSuspended},
		{name: "the outboxes drain", live: 70, want: WritesRejected},
		{name: "the outboxes are empty", live: 60, want: NoPressure},
		{name: "full again", live: 71, want: WritesRejected},
		{name: "the earlier levels are forgotten", live: 77, want: TimersSuspended},
	} {
		m.measure = func() usage { return usage{step.live * percent, step.live * percent} }
		if step.release {
			m.Release()
		}
		m.updateLocked()
		if got := m.Pressure(); got != step.want {
			t.Errorf("%s: got %v, want %v", step.name, got, step.want)
		}
	}
}

func TestUsageAttributesTheRestToTheState(t *testing.T) {
	m := NewMonitor(0, nil)
	m.measure = func() usage { return usage{live: 100 << 20} }
	for keys, want := range map[int64]string{30: "is state (about 70 MiB): delete data", 60: "is idempotency_keys (about 60 MiB): run"} {
		m.Track(IdempotencyKeys, func() int64 { return keys << 20 })
		if got := m.MeasureCause(); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func forcedCollections() uint32 {
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return stats.NumForcedGC
}

// After a Release, the operator deletes data until the live heap is small enough. Deletes allocate too little to cause a
// collection, so without a forced one, the operator would delete more than necessary.
func TestReleasedMonitorCollectsUntilMemoryIsFreed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const percent = 100 << 20
		m, before := NewMonitor(100*percent, slog.New(slog.DiscardHandler)), forcedCollections()
		m.measure = func() usage {
			if forcedCollections() == before {
				return usage{72 * percent, 72 * percent}
			}
			return usage{60 * percent, 60 * percent}
		}
		m.Observe()
		m.Release()

		ctx, cancel := context.WithTimeout(t.Context(), 10*idlePeriod)
		defer cancel()
		m.Run(ctx)

		if got := forcedCollections() - before; got != 1 {
			t.Errorf("the monitor forced %d collections, want 1", got)
		}
	})
}

func TestReleasedMonitorCollectsOnlyAfterWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const percent = 100 << 20
		m := NewMonitor(100*percent, slog.New(slog.DiscardHandler))
		m.measure = func() usage { return usage{72 * percent, 72 * percent} }

		expectOneCollection := func(after string) {
			ctx, cancel := context.WithTimeout(t.Context(), 30*idlePeriod)
			defer cancel()
			before := forcedCollections()
			m.Run(ctx)
			if got := forcedCollections() - before; got != 1 {
				t.Errorf("the monitor forced %d collections after %s, want 1", got, after)
			}
		}

		m.Observe()
		m.Release()
		expectOneCollection("the snapshot")
		m.NoteWrite()
		expectOneCollection("a write")
	})
}
