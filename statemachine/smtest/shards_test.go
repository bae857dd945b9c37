package smtest_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

type league struct {
	Points  statemachine.Map[string, int]
	Resets  statemachine.Timers[string]
	Bonuses statemachine.Outbox[string]
	LastID  int
	// Mistake selects a bug in Retain.
	Mistake string
}

func (s *league) Retain(owns func(string) bool) {
	s.Points.DeleteFunc(func(key string, _ int) bool { return s.Mistake == "deletes" || (s.Mistake != "keeps" && !owns(key)) })
	s.Resets.DeleteFunc(func(key string, _ time.Time) bool { return s.Mistake != "keeps timers" && !owns(key) })
	s.Bonuses.DeleteFunc(func(_, key string) bool { return !owns(key) })
}

func (s *league) add(key string, points int) int {
	s.Points.Set(key, s.Points.At(key)+points)
	return s.Points.At(key)
}

type match struct{ Winner, Loser string }

var (
	leaguePoints = statemachine.Read("points", func(s *league, key string) (int, error) { return s.Points.At(key), nil }).Key()
	leagueSize   = statemachine.Read("size", func(s *league, _ struct{}) (int, error) { return s.Points.Len(), nil }).AllShards()
	leagueReset  = statemachine.Timer("reset", func(s *league) *statemachine.Timers[string] { return &s.Resets },
		func(s *league, m meta, key string) { s.Points.Delete(key); s.Bonuses.Add(m, key) })
	leagueBonus = statemachine.Effect("bonus", func(s *league) *statemachine.Outbox[string] { return &s.Bonuses },
		func(s *league, _ meta, key string, points int, _ error) { s.add(key, points) })
)

func declareLeague(t *testing.T) {
	smtest.Exempt(t, "bonus", "reset") // most writes use neither
	smtest.Declare(t, leagueReset)
	smtest.Results(t, leagueBonus, func(r *rand.Rand, _ string) (int, error) { return r.IntN(100), nil })
}

func drawLeague(win *statemachine.Command[*league, match, int]) smtest.Draw {
	return func(r *rand.Rand) (statemachine.Request, error) {
		key := func() string { return fmt.Sprintf("{%d}%d", r.IntN(3), r.IntN(2)) }
		switch r.IntN(4) {
		case 0:
			return leaguePoints.With(key())
		case 1:
			return leagueSize.With(struct{}{})
		}
		return win.With(match{key(), key()})
	}
}

var shardSeeds = flag.Int("smtest.shardseeds", 5, "number of seeds in TestShardedAndSplitStatesRespondLikeOne")

func TestShardedAndSplitStatesRespondLikeOne(t *testing.T) {
	win := statemachine.Write("win", func(s *league, m meta, a match) (int, error) {
		s.Resets.Set(a.Winner, m.Time.Add(time.Second))
		s.Bonuses.Add(m, a.Winner)
		return s.add(a.Winner, 1), nil
	}).Key("Winner")
	declareLeague(t)
	smtest.CheckShards(t, *shardSeeds, func() *league { return new(league) }, drawLeague(win),
		win, leaguePoints, leagueSize, leagueReset, leagueBonus)
}

func TestShardCheck(t *testing.T) {
	fulltest.Only(t)
	t.Setenv("CONNECT_ADVICE", "fail")
	const outside = "reads or writes outside its key"
	ownKey := func(s *league, _ meta, a match) int { return s.add(a.Winner, 1) }
	bothKeys := func(s *league, _ meta, a match) int { s.add(a.Loser, -1); return s.add(a.Winner, 1) }
	setsTimer := func(s *league, m meta, a match) int {
		s.Resets.Set(a.Winner, m.Time.AddDate(100, 0, 0))
		return s.add(a.Winner, 1)
	}
	for name, c := range map[string]struct {
		write   func(*league, meta, match) int
		keys    string
		mistake string
		want    string
	}{
		"own key":                 {ownKey, "Winner", "", ""},
		"two keys":                {bothKeys, "Winner Loser", "", ""},
		"no key":                  {ownKey, "", "", "declares no key"},
		"foreign write":           {bothKeys, "Winner", "", outside},
		"foreign read":            {func(s *league, _ meta, a match) int { return s.add(a.Winner, 1) + s.Points.At(a.Loser) }, "Winner", "", outside},
		"foreign delete":          {func(s *league, _ meta, a match) int { s.Points.Delete(a.Loser); return s.add(a.Winner, 1) }, "Winner", "", outside},
		"foreign effect":          {func(s *league, m meta, a match) int { s.Bonuses.Add(m, a.Loser); return 0 }, "Winner", "", outside},
		"counter":                 {func(s *league, _ meta, a match) int { s.LastID++; return s.add(a.Winner, s.LastID) }, "Winner", "", ""},
		"Retain deletes too much": {ownKey, "Winner", "deletes", "deletes data of a key that the shard owns"},
		"Retain keeps too much":   {ownKey, "Winner", "keeps", "does not keep exactly"},
		"Retain forgets timers":   {setsTimer, "Winner", "keeps timers", `the pending "reset" timers would change`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("CONNECT_SEED", "1")
			win := statemachine.Write("win", func(s *league, m meta, a match) (int, error) { return c.write(s, m, a), nil })
			if c.keys != "" {
				win.Key(strings.Fields(c.keys)...)
			}
			smtest.OneProcess(t)
			declareLeague(t)
			r := &recorder{TB: t}
			smtest.Check(r, func() *league { return &league{Mistake: c.mistake} }, drawLeague(win))
			got := strings.Join(r.failures, "\n")
			if !strings.Contains(got, c.want) || c.want == "" && got != "" {
				t.Errorf("got %q, want %q", got, c.want)
			}
			if warns := strings.Contains(r.log, "depends on an integer field"); warns != (name == "counter") {
				t.Errorf("warning about counters: %v", warns)
			}
		})
	}
}
