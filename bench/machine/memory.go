package machine

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
)

// Resident returns the resident memory of a process in bytes, or 0 if the system does not report it.
func Resident(process int) int64 {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", process))
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(text)) {
		if value, ok := strings.CutPrefix(line, "VmRSS:"); ok {
			kilobytes, _ := strconv.ParseInt(strings.TrimSuffix(strings.TrimSpace(value), " kB"), 10, 64)
			return kilobytes << 10
		}
	}
	return 0
}

// Evict drops files from the page cache, so that the next read goes to the disk.
func Evict(ctx context.Context, files ...string) error {
	for _, file := range files {
		out, err := exec.CommandContext(ctx, "dd", "if="+file, "iflag=nocache", "count=0", "status=none").CombinedOutput()
		if err != nil {
			return fmt.Errorf("dd of GNU is needed to empty the page cache of %s: %w %s", file, err, out)
		}
	}
	return nil
}
