package main

import (
	"bufio"
	"bytes"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/statemachine"
)

// TestTranscripts replays commands recorded from a Redis server, and expects the same responses.
func TestTranscripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatal("no transcripts", err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			m := newMachine(t)
			var words []string
			for line := range strings.Lines(string(text)) {
				line = strings.TrimSuffix(line, "\n")
				if command, ok := strings.CutPrefix(line, "> "); ok {
					words = unquote(t, command)
					continue
				}
				if got := execCommand(t, m, recorded, words); got != line {
					t.Errorf("%q: got %s, Redis returned %s", words, got, line)
				}
			}
		})
	}
}

// recorded is a time after the transcripts were recorded, and before the expiry times in them.
var recorded = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

// newMachine returns the state machine that a node would run.
func newMachine(t *testing.T) statemachine.Machine {
	t.Helper()
	m, err := service().NewMachine()
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// execCommand runs a command on a machine, and returns its response in human-readable form.
func execCommand(t *testing.T, m statemachine.Machine, now time.Time, words []string) string {
	t.Helper()
	if !isValidCommand(words) {
		return "(error) ERR " + errArity(strings.Replace(nameInLog(words), " ", "|", 1)).Error()
	}
	name := nameInLog(words)
	encoded := client.Command(name, argsInLog(words)...)
	var response []byte
	var err error
	if commands[name].isRead {
		response, err = m.Query(encoded)
	} else {
		response, err = m.Apply(statemachine.Meta{Time: now}, encoded)
	}
	if err != nil {
		t.Fatal(err)
	}
	return show(t, bufio.NewReader(bytes.NewReader(response)), words[0])
}

// nameInLog returns the name under which a command reaches the store.
func nameInLog(words []string) string {
	if c, _, err := commands.resolve(words); err == nil {
		return c.name
	}
	if name := strings.ToLower(strings.Join(words[:min(2, len(words))], " ")); commands[name] != nil {
		return name
	}
	return strings.ToLower(words[0])
}

func argsInLog(words []string) []string { return words[1+strings.Count(nameInLog(words), " "):] }

// isValidCommand reports whether the command exists and has a valid number of arguments.
func isValidCommand(words []string) bool {
	_, _, err := commands.resolve(words)
	return err == nil
}

// unordered lists the commands whose responses have no defined order.
var unordered = []string{"keys", "scan", "hkeys", "hvals", "hgetall", "hscan", "smembers", "sinter", "sunion", "sdiff",
	"sscan", "zscan", "spop", "srandmember", "hrandfield", "zrandmember"}

// show reads a response and returns it in human-readable form.
func show(t *testing.T, in *bufio.Reader, command string) string {
	t.Helper()
	line, err := in.ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	line = strings.TrimSuffix(line, "\r\n")
	switch line[0] {
	case '+':
		return line[1:]
	case '-':
		return "(error) " + line[1:]
	case ':':
		return "(integer) " + line[1:]
	}
	size, err := strconv.Atoi(line[1:])
	if err != nil {
		t.Fatalf("%q: %v", line, err)
	}
	if size < 0 && line[0] == '*' {
		return "(nil array)"
	}
	if size < 0 {
		return "(nil)"
	}
	if line[0] == '$' {
		text := make([]byte, size+2)
		if _, err := io.ReadFull(in, text); err != nil {
			t.Fatal(err)
		}
		return strconv.QuoteToASCII(string(text[:size]))
	}
	items := make([]string, size)
	for i := range items {
		items[i] = show(t, in, command)
	}
	if slices.Contains(unordered, command) {
		slices.Sort(items)
	}
	hideTimes(command, items)
	return "[" + strings.Join(items, " ") + "]"
}

// quote joins words into one line, quoting those that are empty or contain special characters.
func quote(words []string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		if quoted[i] = word; word == "" || strings.ContainsFunc(word, isSpecial) {
			quoted[i] = strconv.QuoteToASCII(word)
		}
	}
	return strings.Join(quoted, " ")
}

func isSpecial(c rune) bool { return c <= ' ' || c == '"' || c > '~' }

func unquote(t *testing.T, line string) (words []string) {
	t.Helper()
	for line != "" {
		if line[0] != '"' {
			word, rest, _ := strings.Cut(line, " ")
			words, line = append(words, word), rest
			continue
		}
		quoted, err := strconv.QuotedPrefix(line)
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		word, err := strconv.Unquote(quoted)
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		words, line = append(words, word), strings.TrimPrefix(line[len(quoted):], " ")
	}
	return words
}
