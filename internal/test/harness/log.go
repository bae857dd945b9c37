package harness

import (
	"bufio"
	"errors"
	"os"
	"slices"
	"strings"
)

func openLog(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
}

// Tail returns the last lines of a log file, or the error message if the file cannot be read.
func Tail(path string, lines int) string {
	log, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	return strings.Join(lastLines(string(log), lines), "\n")
}

func lastLines(text string, count int) []string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return lines[max(0, len(lines)-count):]
}

// ScanLog returns the lines of a node's log that report a panic or a data race, or that contain one of the extra substrings.
func ScanLog(path string, extra ...string) (matches []string, _ error) {
	f, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil // The node was never started.
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	patterns := append([]string{"panic: ", "fatal error: ", "DATA RACE", "panicked"}, extra...)
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		line := lines.Text()
		if slices.ContainsFunc(patterns, func(p string) bool { return strings.Contains(line, p) }) {
			matches = append(matches, line)
		}
	}
	return matches, lines.Err()
}
