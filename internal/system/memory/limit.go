package memory

import (
	"cmp"
	"io/fs"
	"os"
	"path"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
)

// unlimited is the least value that means "no limit". The runtime and cgroup v1 both use numbers near math.MaxInt64.
const unlimited = 1 << 62

// Limit returns the memory limit of the process in bytes: configured unless that is 0, else the limit of the Go runtime
// (GOMEMLIMIT), else that of the cgroup. It returns 0 if there is none.
func Limit(configured int64) int64 {
	ofRuntime := debug.SetMemoryLimit(-1) // a negative argument changes nothing
	if ofRuntime >= unlimited {
		ofRuntime = 0
	}
	return cmp.Or(configured, ofRuntime, cgroupLimit(os.DirFS("/")))
}

// cgroupLimit returns the lowest memory limit of the process's cgroup and its ancestors, or 0. A container may see the path that
// its cgroup has on the host, with that cgroup mounted as the root; the walk up to the root finds that limit too.
func cgroupLimit(root fs.FS) int64 {
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // only Linux has it
	lowest := int64(unlimited)
	for line := range strings.Lines(string(groups)) {
		_, line, _ = strings.Cut(strings.TrimSpace(line), ":") // hierarchy:controllers:path
		controllers, group, _ := strings.Cut(line, ":")
		mount, file := "sys/fs/cgroup", "memory.max" // v2
		if slices.Contains(strings.Split(controllers, ","), "memory") {
			mount, file = "sys/fs/cgroup/memory", "memory.limit_in_bytes" // v1
		} else if controllers != "" {
			continue
		}
		for dir := path.Join("/", group); ; dir = path.Dir(dir) {
			lowest = min(lowest, readLimit(root, path.Join(mount, dir, file)))
			if dir == "/" {
				break
			}
		}
	}
	if lowest == unlimited {
		return 0
	}
	return lowest
}

// readLimit returns the number in a file, or unlimited if the file is missing or says "max".
func readLimit(root fs.FS, name string) int64 {
	text, _ := fs.ReadFile(root, name)
	limit, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	if err != nil {
		return unlimited
	}
	return limit
}
