package dev

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/cmd/connect/internal/clusterfile"
	"github.com/connectraft/connect/wal"
)

const (
	logTailBytes = 64 << 10 // how much of the end of a log is searched
	panicLines   = 12       // lines shown of a panic and its stack trace
	freshAdvice  = "if you no longer need the nodes' data, run connect dev --fresh to discard it"
	// findAdvice is for nodes that have outlived a kill -9 of connect dev, which they do outside Linux.
	findAdvice = "on macOS and Linux, find processes with lsof " + clusterfile.DevDir + "/*/wal/lock"
)

// dataErrorPattern matches startup errors caused by the data directory. Other startup errors, such as a port in use or an invalid
// declaration, lack the node prefix.
var dataErrorPattern = regexp.MustCompile(`(?m)^node \d+: `)

// explain returns the reason for the process's exit, with a hint for the user.
func (p *process) explain() error {
	if p.command.Process == nil {
		return p.err
	}
	reason := exitReason(readTail(p.log, p.from))
	text := cli.Printable(reason) + "\nsee the log in " + p.log
	if strings.Contains(reason, wal.ErrLocked.Error()) {
		text += "; stop the other process that uses its data; " + findAdvice
	} else if dataErrorPattern.MatchString(reason) {
		text += "; " + freshAdvice
	}
	return fmt.Errorf("%w: %s", p.err, text)
}

// readTail returns up to logTailBytes from the end of a file, starting no earlier than from.
func readTail(path string, from int64) string {
	f, err := os.Open(path)
	if err != nil {
		return "" // the caller prints the log's path anyway
	}
	defer f.Close()
	size, _ := f.Seek(0, io.SeekEnd)
	text, _ := io.ReadAll(io.NewSectionReader(f, max(from, size-logTailBytes), logTailBytes))
	return string(text)
}

// exitReason extracts the cause of an exit from a process's output: a panic with the top of its stack, the server's final error,
// or else the last line.
func exitReason(output string) string {
	lines := strings.Split(strings.TrimSpace(output), "\n")
	isPanic := func(line string) bool {
		return strings.HasPrefix(line, "panic: ") || strings.HasPrefix(line, "fatal error: ")
	}
	if i := slices.IndexFunc(lines, isPanic); i >= 0 {
		return strings.Join(lines[i:min(i+panicLines, len(lines))], "\n")
	}
	last := lines[len(lines)-1]
	if _, quoted, ok := strings.Cut(last, " msg=stopped error="); ok {
		if text, err := strconv.Unquote(quoted); err == nil {
			return text
		}
	}
	var entry struct{ Msg, Error string }
	if json.Unmarshal([]byte(last), &entry) == nil && entry.Msg == "stopped" && entry.Error != "" {
		return entry.Error
	}
	return last
}
