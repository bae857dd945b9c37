package memory

import (
	"math"
	"runtime/debug"
	"testing"
	"testing/fstest"

	_ "github.com/connectraft/connect/internal/test/envtest" // clears the user's settings
)

// setHardLimit replaces the limit of the cgroup until the test ends.
func setHardLimit(t *testing.T, bytes int64) {
	previous := hardLimit
	hardLimit = func() int64 { return bytes }
	t.Cleanup(func() { hardLimit = previous })
}

func TestCgroupLimit(t *testing.T) {
	const v1, v2, none = "sys/fs/cgroup/memory/", "sys/fs/cgroup/", "9223372036854771712\n"
	for name, test := range map[string]struct {
		groups string
		files  map[string]string
		want   int64
	}{
		"no cgroups":      {"", nil, unlimited},
		"v2 in container": {"0::/\n", map[string]string{v2 + "memory.max": "1000\n"}, 1000},
		"v2 unlimited":    {"0::/a\n", map[string]string{v2 + "a/memory.max": "max\n"}, unlimited},
		"v2 of a parent":  {"0::/a/b\n", map[string]string{v2 + "a/b/memory.max": "3000\n", v2 + "a/memory.max": "2000\n"}, 2000},
		"v1":              {"5:cpu:/b\n4:memory:/a\n0::/\n", map[string]string{v1 + "a/memory.limit_in_bytes": "1000\n"}, 1000},
		"v1 unlimited":    {"4:memory:/\n", map[string]string{v1 + "memory.limit_in_bytes": none}, unlimited},
		"v1 of the host":  {"4:cpu,memory:/docker/1\n", map[string]string{v1 + "memory.limit_in_bytes": "1000\n"}, 1000},
		"v1 of a hidden parent": {"4:memory:/task/container\n", map[string]string{
			v1 + "memory.limit_in_bytes": none, v1 + "memory.stat": "cache 4096\nhierarchical_memory_limit 1000\n"}, 1000},
		"malformed": {"x\n::..\n", map[string]string{v2 + "memory.max": ""}, unlimited},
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

func TestLimits(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	const gib, none = 1 << 30, math.MaxInt64
	for name, test := range map[string]struct {
		configured, ofRuntime, ofCgroup int64
		want, wantOwn                   int64
	}{
		"no limit":                       {0, none, unlimited, 0, 0},
		"only the cgroup":                {0, none, 4 * gib, 4 * gib, 0},
		"limits.memory":                  {3 * gib, none, unlimited, 3 * gib, 3 * gib},
		"limits.memory above GOMEMLIMIT": {7 * gib, 5 * gib, unlimited, 7 * gib, 7 * gib},
		"GOMEMLIMIT":                     {0, 2 * gib, 4 * gib, 2 * gib, 2 * gib},
		"limits.memory above the cgroup": {8 * gib, none, 4 * gib, 4 * gib, 4 * gib},
		"GOMEMLIMIT above the cgroup":    {0, 8 * gib, 4 * gib, 4 * gib, 4 * gib},
	} {
		debug.SetMemoryLimit(test.ofRuntime)
		setHardLimit(t, test.ofCgroup)
		if got, own := Limit(test.configured), OwnLimit(test.configured); got != test.want || own != test.wantOwn {
			t.Errorf("%s: Limit = %d and OwnLimit = %d, want %d and %d", name, got, own, test.want, test.wantOwn)
		}
	}
}
