package process

import (
	"cmp"
	"fmt"
	"io/fs"
	"strings"

	"github.com/connectraft/connect/internal/system/memory"
)

// MemoryLimit is like [memory.Limit], but without an explicit limit it does not exceed the machine's
// memory, which is known only on Linux. root is the host's root directory.
func MemoryLimit(root fs.FS, configured int64) int64 {
	var kibibytes int64
	text, _ := fs.ReadFile(root, "proc/meminfo")
	_, total, _ := strings.Cut(string(text), "MemTotal:")
	_, _ = fmt.Sscan(total, &kibibytes) // after either error, it stays 0

	return memory.Limit(cmp.Or(memory.OwnLimit(configured), kibibytes<<10))
}
