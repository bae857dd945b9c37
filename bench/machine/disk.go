package machine

import (
	"fmt"
	"os"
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
