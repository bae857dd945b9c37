package process

import (
	"math"
	"runtime/debug"
	"testing"
	"testing/fstest"

	"github.com/connectraft/connect/internal/system/memory"
)

func TestMemoryLimitDefaultsToTheMachine(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64))
	const mib = 1 << 20
	linux := fstest.MapFS{"proc/meminfo": {Data: []byte("MemTotal:      65536 kB\nMemFree: 1 kB\n")}}
	check := func(name string, got, want int64) {
		if got != want {
			t.Errorf("%s: got %d, want %d", name, got, want)
		}
	}

	check("no setting", MemoryLimit(linux, 0), 64*mib)
	check("limits.memory", MemoryLimit(linux, 128*mib), 128*mib)
	check("another system", MemoryLimit(fstest.MapFS{}, 0), memory.Limit(0))
	debug.SetMemoryLimit(96 * mib)
	check("GOMEMLIMIT", MemoryLimit(linux, 0), 96*mib)
}
