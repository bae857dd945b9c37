package smtest_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

type matchLog struct{ Matches statemachine.Feed[match] }

func (*matchLog) Retain(func(string) bool) {}

func TestShardCheckOfFeeds(t *testing.T) {
	fulltest.Only(t)
	matches := statemachine.ReadFeed("matches", func(s *matchLog) *statemachine.Feed[match] { return &s.Matches })
	for key, want := range map[string]string{"": "", "Winner": "", "Loser": "which belongs to another shard"} {
		t.Run("key "+key, func(t *testing.T) {
			t.Setenv("CONNECT_SEED", "1")
			win := statemachine.Write("win", func(s *matchLog, m meta, a match) (bool, error) {
				s.Matches.Append(m, a.Winner, a, statemachine.Retention{Count: 5, Age: time.Minute})
				return true, nil
			})
			if key != "" {
				win.Key(key)
			}
			smtest.OneProcess(t)
			r := &recorder{TB: t}
			smtest.Check(r, func() *matchLog { return new(matchLog) }, func(r *rand.Rand) (statemachine.Request, error) {
				if want == "" && r.IntN(2) == 0 { // the mistake must be found without reads
					return matches.With(statemachine.FeedArgs{Topic: fmt.Sprint(r.IntN(3))})
				}
				return win.With(match{fmt.Sprint(r.IntN(3)), fmt.Sprint(r.IntN(3))})
			})
			if got := strings.Join(r.failures, "\n"); !strings.Contains(got, want) || (want == "" && got != "") {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}
