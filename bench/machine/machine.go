// Package machine describes the machine that a figure was measured on.
package machine

import (
	"context"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"time"
)

// Facts describe the machine and the versions. They are published with the figures.
type Facts struct {
	Time      time.Time `json:"time"`
	Commit    string    `json:"commit"` // of Connect; with a + if files were changed since
	Processor string    `json:"processor"`
	Cores     int       `json:"cores"`
	System    string    `json:"system"` // with the version of the kernel
	Go        string    `json:"go"`
	// Load is the load average of the last minute before the first run, which shows whether the machine was quiet.
	Load     string            `json:"load"`
	Sync     Sync              `json:"sync"`
	Versions map[string]string `json:"versions"` // of the other systems
}

// IsBusy reports whether the machine has other work, which would make the figures worse.
func (f *Facts) IsBusy() bool {
	load, err := strconv.ParseFloat(f.Load, 64)
	return err == nil && load > 0.5*float64(f.Cores)
}

// IsCommitted reports whether the measured source is exactly that of a known commit.
func (f *Facts) IsCommitted() bool { return f.Commit != unknown && !strings.HasSuffix(f.Commit, "+") }

// peers are the modules of the other systems, whose versions are reported.
var peers = []string{"github.com/hashicorp/raft", "github.com/hashicorp/raft-wal", "go.etcd.io/etcd/server/v3",
	"github.com/lni/dragonboat/v4"}

// Look collects the facts, including the sync latency of the disk that holds directory. A fact that this
// machine does not report is "unknown".
func Look(ctx context.Context, directory string) (*Facts, error) {
	sync, err := measureSync(directory)
	if err != nil {
		return nil, err
	}
	f := &Facts{Time: time.Now().UTC().Truncate(time.Second), Processor: processor(), Cores: runtime.NumCPU(),
		System: run(ctx, "uname", "-sr"), Go: runtime.Version(), Load: load(), Sync: sync, Versions: map[string]string{"redis": unknown}}
	f.Commit = run(ctx, "git", "describe", "--always", "--exclude=*")
	if run(ctx, "git", "status", "--porcelain") != "" { // Untracked files count too, because they may be compiled.
		f.Commit += "+"
	}
	for _, module := range peers {
		f.Versions[module] = run(ctx, "go", "list", "-m", "-f", "{{.Version}}", module)
	}
	for _, word := range strings.Fields(run(ctx, "redis-server", "--version")) {
		if version, ok := strings.CutPrefix(word, "v="); ok {
			f.Versions["redis"] = version
		}
	}
	return f, nil
}

const unknown = "unknown"

// run returns what a command prints.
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
