package server_test

import (
	"bufio"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// The test replays transcripts of client libraries with their default options: the handshake, a few commands and transactions. Each line
// holds a quoted string. ">" marks a request, "<" the reply that the library accepted, and "~" a substring that the INFO reply must
// contain. Each file is named after a library and its version.
func TestClientLibraries(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("testdata/clients/*.txt")
	if err != nil || len(files) < 5 {
		t.Fatalf("%d files, %v", len(files), err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			t.Parallel()
			_, cfg := open(t, textsService, "")
			waitReady(t, cfg)
			c := dial(t, cfg)
			transcript, err := os.Open(file)
			if err != nil {
				t.Fatal(err)
			}
			defer transcript.Close()
			for lines := bufio.NewScanner(transcript); lines.Scan(); {
				direction, quoted, _ := strings.Cut(lines.Text(), " ")
				text, err := strconv.Unquote(quoted)
				if err != nil {
					t.Fatalf("%s: %v", lines.Text(), err)
				}
				switch direction {
				case ">":
					c.send(text)
					continue
				case "~":
					if all := c.verbatim(); !strings.Contains(all, text) {
						t.Fatalf("no %q in %q", text, all)
					}
					continue
				}
				got := make([]byte, len(text))
				if _, err := io.ReadFull(c.in, got); err != nil || string(got) != text {
					t.Fatalf("got %q, %v; want %q", got, err, text)
				}
			}
		})
	}
}

// verbatim reads a RESP3 verbatim string.
func (c *rawClient) verbatim() string {
	c.t.Helper()
	size, err := strconv.Atoi(strings.TrimPrefix(c.line(), "="))
	text := make([]byte, size+len("\r\n"))
	if err == nil {
		_, err = io.ReadFull(c.in, text)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return string(text)
}

// texts is a store of strings.
type texts struct{ values map[string]string }

func textsService() server.Service {
	return server.RESP(&texts{map[string]string{}},
		server.Write("set", 3).Keys(1, 1, 1), server.Write("incr", 2).Keys(1, 1, 1),
		server.Read("get", 2).Keys(1, 1, 1))
}

func (s *texts) Apply(_ statemachine.Meta, c server.Command) (any, error) {
	if c.Name() == "set" {
		s.values[c.Arg(0)] = c.Arg(1)
		return server.Simple("OK"), nil
	}
	n, err := strconv.Atoi(s.values[c.Arg(0)])
	s.values[c.Arg(0)] = strconv.Itoa(n + 1)
	return n + 1, err
}

func (s *texts) Query(c server.Command) (any, error) {
	if text, ok := s.values[c.Arg(0)]; ok {
		return text, nil
	}
	return nil, nil
}

func (s *texts) Version(key string) uint64 {
	n, _ := strconv.ParseUint(s.values[key], 10, 64)
	return n
}

func (s *texts) Snapshot(w io.Writer) error { return json.NewEncoder(w).Encode(s.values) }
func (s *texts) Restore(r io.Reader) error  { return json.NewDecoder(r).Decode(&s.values) }
