// Package machine describes the benchmark host, and measures and limits the resource use of its processes.
package machine

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"time"
)

// Info describes the hardware and the software versions. It is published with the results.
type Info struct {
	Time      time.Time `json:"time"`
	Commit    string    `json:"commit"` // Connect's commit, followed by "+" if the tree is dirty
	Processor string    `json:"processor"`
	Cores     int       `json:"cores"`
	System    string    `json:"system"` // operating system and kernel version
	Go        string    `json:"go"`
	// Load is the one-minute load average before the first run.
	Load     string            `json:"load"`
	Sync     Sync              `json:"sync"`
	Versions map[string]string `json:"versions"` // keyed by module path, "redis", or the name of a program
}

// IsBusy reports whether background load is high enough to distort the results.
func (info *Info) IsBusy() bool {
	load, err := strconv.ParseFloat(info.Load, 64)
	return err == nil && load > 0.5*float64(info.Cores)
}

// IsCommitted reports whether the benchmarks were built from a clean, known commit.
func (info *Info) IsCommitted() bool {
	return info.Commit != unknown && !strings.HasSuffix(info.Commit, "+")
}

var comparedModules = []string{"github.com/hashicorp/raft", "github.com/hashicorp/raft-wal", "go.etcd.io/etcd/server/v3",
	"github.com/lni/dragonboat/v4"}

// Inspect describes this machine, and measures the fsync latency in directory. Unavailable values are set to "unknown".
func Inspect(ctx context.Context, directory string) (*Info, error) {
	sync, err := measureSync(directory)
	if err != nil {
		return nil, err
	}
	info := &Info{Time: time.Now().UTC().Truncate(time.Second), Processor: processor(), Cores: runtime.NumCPU(),
		System: run(ctx, "uname", "-sr"), Go: runtime.Version(), Load: load(), Sync: sync, Versions: map[string]string{"redis": unknown}}
	info.Commit = run(ctx, "git", "describe", "--always", "--exclude=*")
	if run(ctx, "git", "status", "--porcelain") != "" { // Untracked files count too, because they may be compiled.
		info.Commit += "+"
	}
	for _, module := range comparedModules {
		info.Versions[module] = run(ctx, "go", "list", "-m", "-f", "{{.Version}}", module)
	}
	for _, field := range strings.Fields(run(ctx, "redis-server", "--version")) {
		if version, ok := strings.CutPrefix(field, "v="); ok {
			info.Versions["redis"] = version
		}
	}
	for _, program := range []string{"etcd", "nats-server"} {
		info.Versions[program] = cmp.Or(versionPattern.FindString(run(ctx, program, "--version")), unknown)
	}
	return info, nil
}

const unknown = "unknown"

var versionPattern = regexp.MustCompile(`\d+\.\d+\.\d+`)

// run returns a command's output, or "unknown" if it fails.
func run(ctx context.Context, name string, args ...string) string {
	out, err := exec.CommandContext(ctx, name, args...).Output()
	if err != nil {
		return unknown
	}
	return strings.TrimSpace(string(out))
}

func processor() string {
	text, err := os.ReadFile("/proc/cpuinfo")
	if err != nil {
		return unknown
	}
	for line := range strings.Lines(string(text)) {
		if name, value, _ := strings.Cut(line, ":"); strings.TrimSpace(name) == "model name" {
			return strings.TrimSpace(value)
		}
	}
	return unknown
}

func load() string {
	text, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return unknown
	}
	minute, _, _ := strings.Cut(string(text), " ")
	return minute
}
