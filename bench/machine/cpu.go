package machine

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// LimitCPU moves a process into a new cgroup that may use the given number of cores, measured over periods of 20 ms. It usually
// requires root. Call remove after the process has exited.
func LimitCPU(process int, cores float64) (remove func() error, err error) {
	const period = 20_000 // microseconds
	quota := int(cores * period)
	root, settings := "/sys/fs/cgroup", [][2]string{{"cpu.max", fmt.Sprint(quota, period)}}
	if _, err := os.Stat(root + "/cgroup.controllers"); err != nil { // cgroup v1
		root, settings = root+"/cpu", [][2]string{{"cpu.cfs_period_us", fmt.Sprint(period)}, {"cpu.cfs_quota_us", fmt.Sprint(quota)}}
	}
	dir, err := os.MkdirTemp(root, "connect-bench-")
	if err != nil {
		return nil, err
	}
	remove = func() error { return os.Remove(dir) }
	for _, s := range append(settings, [2]string{"cgroup.procs", fmt.Sprint(process)}) {
		if err := os.WriteFile(filepath.Join(dir, s[0]), []byte(s[1]), 0); err != nil {
			return nil, errors.Join(err, remove())
		}
	}
	return remove, nil
}

// TotalCPUTime returns the sum of the user and system time of the processes. It reads their CPU clocks, which have nanosecond
// resolution, whereas /proc reports steps of 10 ms. It requires Linux.
func TotalCPUTime(processes []int) (total time.Duration, _ error) {
	for _, process := range processes {
		clock := int32(^process<<3 | 2) // This is the ID that clock_getcpuclockid(3) returns.
		var used unix.Timespec
		if err := unix.ClockGettime(clock, &used); err != nil {
			return 0, fmt.Errorf("CPU time of process %d: %w", process, err)
		}
		total += time.Duration(used.Nano())
	}
	return total, nil
}
