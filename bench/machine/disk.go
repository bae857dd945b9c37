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
		total += procField(process, "io", "write_bytes")
	}
	return total
}

// procField returns a numeric field of a file in /proc/PID, or 0 if it is unavailable.
func procField(process int, file, name string) (number int64) {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", process, file))
	_, value, _ := strings.Cut(string(text), "\n"+name+":")
	_, _ = fmt.Sscan(value, &number)
	return number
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
