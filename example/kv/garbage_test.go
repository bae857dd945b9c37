package main

import (
	"bytes"
	"fmt"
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

func reload(t *testing.T, s *store) {
	var snapshot bytes.Buffer
	if err := s.Snapshot(&snapshot); err != nil {
		t.Fatal(err)
	}
	if err := s.Restore(&snapshot); err != nil {
		t.Fatal(err)
	}
}
