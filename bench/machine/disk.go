package machine

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// Written returns how many bytes the processes have written to storage, or 0 if the operating system does not report it.
func Written(processes []int) (total int64) {
	for _, process := range processes {
		total += procField(process, "io", "write_bytes")
	}
	return total
}

// SampleSpace is like SampleMemory, for the size of the files in dir and of the deleted files that the process has open.
func SampleSpace(process int, dir string) (stop func() float64) {
	return samplePeak(50*time.Millisecond, func() (total int64) {
		add := func(path string) {
			if info, err := os.Stat(path); err == nil { // the process may have removed the file
				total += info.Size()
			}
		}
		_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error { add(path); return nil })
		descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", process))
		for _, path := range descriptors {
			if target, _ := os.Readlink(path); strings.HasSuffix(target, " (deleted)") {
				add(path)
			}
		}
		return total
	})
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
