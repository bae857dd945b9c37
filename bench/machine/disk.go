package machine

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// Written returns how many bytes the processes have written to storage, or 0 if the operating system does not report it.
func Written(processes []int) (total int64) {
	for _, process := range processes {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", process))
		if err != nil {
			continue
		}
		_, value, _ := strings.Cut(string(text), "\nwrite_bytes:")
		var bytes int64
		if _, err := fmt.Sscan(value, &bytes); err == nil {
			total += bytes
		}
	}
	return total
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
