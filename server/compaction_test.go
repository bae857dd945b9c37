package server_test

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

func TestCompactionOfOneMemberAtATime(t *testing.T) {
	fulltest.Only(t)
	fill := statemachine.Write("fill", func(s *metering, _ statemachine.Meta, count int) (bool, error) {
		for i := range count {
			s.Usage.Set(string(rune(i))+strings.Repeat("k", 500), -i)
		}
		return true, nil
	})
	thin := statemachine.Write("thin", func(s *metering, _ statemachine.Meta, step int) (bool, error) {
		s.Usage.DeleteFunc(func(_ string, i int) bool { return i%step != 0 })
		return true, nil
	})
	for _, test := range []struct{ nodes, running int }{{1, 1}, {3, 2}} {
		nettest.Virtual(t, func(t *testing.T) {
			c := diskCluster{servertest.Start(t, meteringService(nil, fill, thin), test.nodes, withStorage("disk")), t, 1}
			sent(fill, 5000)(t, c.Servers[0])
			for i := test.running; i < test.nodes; i++ {
				c.Kill(i)
			}
			time.Sleep(5 * time.Second) // in virtual time
			before := make([]os.FileInfo, test.running)
			for i := range before {
				before[i], _ = os.Stat(c.file(i))
			}
			sent(thin, 10)(t, c.Servers[0])

			var compactedAt []int
			isCompacted := map[int]bool{}
			for round := range 40 {
				sent(meterUse, "customer")(t, c.Servers[0])
				time.Sleep(500 * time.Millisecond)
				for i := range test.running {
					hasUsage("customer", round+1)(t, c.Servers[i])
					if info, err := os.Stat(c.file(i)); err == nil && !os.SameFile(info, before[i]) && !isCompacted[i] {
						compactedAt, isCompacted[i] = append(compactedAt, round), true
					}
				}
			}
			if len(slices.Compact(slices.Clone(compactedAt))) != test.running {
				t.Fatalf("want %d compactions in distinct rounds, got rounds %v", test.running, compactedAt)
			}
			advanceVirtualTime(t, nil)
			hasUsage("customer", 0)(t, c.Servers[0]) // the timer and its effect have run
		})
	}
}

func TestIdleNodeCompactsUnevenEntriesOnce(t *testing.T) {
	fulltest.Only(t)
	type documents struct{ Parts statemachine.Map[int, []byte] }
	fill := statemachine.Write("fill", func(s *documents, _ statemachine.Meta, count int) (bool, error) {
		for i := range count {
			s.Parts.Set(i, make([]byte, []int{4096, 20, 20, 20, 20}[i%5]))
		}
		return true, nil
	})
	nettest.Virtual(t, func(t *testing.T) {
		service := server.Typed(func() *documents { return new(documents) }, fill)
		c := diskCluster{servertest.Start(t, service, 1, withStorage("disk")), t, 1}
		sent(fill, 3500)(t, c.Servers[0])
		compactions := 0
		for range 30 {
			before, _ := os.Stat(c.file(0))
			time.Sleep(time.Second) // in virtual time
			if after, _ := os.Stat(c.file(0)); !os.SameFile(before, after) {
				compactions++
			}
		}
		if compactions != 1 {
			t.Errorf("%d compactions, want 1", compactions)
		}
	})
}
