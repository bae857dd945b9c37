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
	"github.com/connectraft/connect/wal"
)

const (
	lastWordsMax = 64 << 10 // bytes at the end of a log that are searched
	panicLines   = 12       // of a panic and its stack that are shown
	freshAdvice  = "run connect dev --fresh to discard the nodes' data"
)

// aboutData matches the errors with which a node refuses its data directory. Those of the server, such as a port in use or a
// bad declaration, do not name the node.
var aboutData = regexp.MustCompile(`(?m)^node \d+: `)

// explain says why a process has ended, and what helps.
func (p *process) explain() error {
	if p.command.Process == nil {
		return p.err
	}
	words := lastWords(readEnd(p.log, p.from))
	text := cli.Printable(words) + "\nsee the log in " + p.log
	if aboutData.MatchString(words) && !strings.Contains(words, wal.ErrLocked.Error()) {
		text += "; " + freshAdvice
	}
	return fmt.Errorf("%w: %s", p.err, text)
}

// readEnd returns the end of a file, but nothing before an offset.
func readEnd(path string, from int64) string {
	f, err := os.Open(path)
	if err != nil {
		return "" // the caller names the file
	}
	defer f.Close()
	size, _ := f.Seek(0, io.SeekEnd)
	text, _ := io.ReadAll(io.NewSectionReader(f, max(from, size-lastWordsMax), lastWordsMax))
	return string(text)
}

// lastWords returns the part of a program's output that says why it has ended: a panic with the top of its stack, the error
// that the server has logged last, or else the last line.
func lastWords(output string) string {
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
