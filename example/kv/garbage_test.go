package main

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/heaptest"
)

// Each container is filled in ascending order, and then loses most of its payloads. In a command, $ is the payload, @ its number,
// and # that number with leading zeros.
func TestRemovedPayloadsAreGarbage(t *testing.T) {
	fulltest.Only(t)
	const count, keptEvery, payloadBytes = 2000, 100, 1024

	for name, test := range map[string]struct{ add, remove string }{
		"replaced strings": {"set # $", "set # x"},
		"deleted strings":  {"set # $", "del #"},
		"expiring keys":    {"set $ x pxat 1#", "del $"},
		"collections":      {"rpush # $", "set # x"},
		"hash":             {"hset h # $", "hset h # x"},
		"list":             {"rpush l $", "lset l @ x"},
		"set":              {"sadd s $", "srem s $"},
		"sorted set":       {"zadd z @ $", "zrem z $"},
		"stream":           {"xadd s @-1 f $; xadd s @-2 f x", "xdel s @-1"},
	} {
		for _, isRestored := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/restored=%v", name, isRestored), func(t *testing.T) {
				s := newStore()
				execute := func(lines string, i int) {
					number := fmt.Sprintf("%04d", i)
					payload := number + strings.Repeat("p", payloadBytes-len(number))
					lines = strings.ReplaceAll(strings.ReplaceAll(lines, "#", number), "@", fmt.Sprint(i))
					for line := range strings.SplitSeq(lines, ";") {
						response := fmt.Sprint(run(s, strings.ReplaceAll(line, "$", payload)))
						if strings.HasPrefix(response, "error") {
							t.Fatalf("%s: %s", line, response)
						}
					}
				}

				heaptest.AtMost(t, count*payloadBytes/4, func() any {
					for i := range count {
						execute(test.add, i)
					}
					if isRestored {
						reload(t, s)
					}
					for i := range count {
						if i%keptEvery != 0 {
							execute(test.remove, i)
						}
					}
					return s
				})
			})
		}
	}
}

// stallingWriter signals reached after it has received the given number of bytes, and then waits until resume is closed.
type stallingWriter struct {
	remaining       int
	reached, resume chan struct{}
}

func (w *stallingWriter) Write(p []byte) (int, error) {
	wasBefore := w.remaining > 0
	w.remaining -= len(p)
	if wasBefore && w.remaining <= 0 {
		close(w.reached)
		<-w.resume
	}
	return len(p), nil
}

func TestSnapshotReleasesReplacedValues(t *testing.T) {
	const count, payloadBytes = 4000, 1024
	for _, command := range []string{"set", "rpush"} {
		t.Run(command, func(t *testing.T) {
			w := &stallingWriter{count * payloadBytes * 95 / 100, make(chan struct{}), make(chan struct{})}
			written := make(chan error, 1)
			var write func(io.Writer) error

			heaptest.AtMost(t, count*payloadBytes/3, func() any {
				s := newStore()
				for i := range count {
					run(s, fmt.Sprint(command, " ", i, " ", strings.Repeat("p", payloadBytes)))
				}
				write = s.Freeze()
				for i := range count {
					run(s, fmt.Sprint("set ", i, " x"))
				}

				go func() { written <- write(w) }()
				<-w.reached
				return s
			})

			close(w.resume)
			if err := <-written; err != nil {
				t.Fatal(err)
			}
			var second bytes.Buffer
			if err := write(&second); err == nil || second.Len() > 0 {
				t.Errorf("a second write returned %v after %d bytes, want an error and none", err, second.Len())
			}
		})
	}
}

func reload(t *testing.T, s *store) {
	var snapshot bytes.Buffer
	if err := s.Snapshot(&snapshot); err != nil {
		t.Fatal(err)
	}
	if err := s.Restore(&snapshot); err != nil {
		t.Fatal(err)
	}
}
