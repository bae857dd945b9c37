package statemachine_test

import (
	"testing"

	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/statemachine"
)

type newsroom struct {
	Served, Private statemachine.Feed[string]
	Due             statemachine.Timers[string]
}

func TestOnlyAWriteFailsForATopicOfAnotherShard(t *testing.T) {
	publish := statemachine.Write("publish", func(s *newsroom, m statemachine.Meta, how string) (uint64, error) {
		switch how {
		case "later":
			s.Due.Set("foreign", m.Time)
		case "private":
			s.Private.Append(m, "foreign", "", statemachine.Retention{})
		default:
			s.Served.Append(m, how, "", statemachine.Retention{})
		}
		return 1, nil
	})
	timer := statemachine.Timer("due", func(s *newsroom) *statemachine.Timers[string] { return &s.Due },
		func(s *newsroom, m statemachine.Meta, topic string) {
			s.Served.Append(m, topic, "", statemachine.Retention{})
		})
	reader := statemachine.ReadFeed("news", func(s *newsroom) *statemachine.Feed[string] { return &s.Served })

	m, warnings := newRuleMachine(t, publish, timer, reader.Since(2), statemachine.Upgrade[*newsroom](2, nil)), 0
	m.(typed.Machine).CheckTopics(func(topic string) bool { return topic == "own" }, func(string) { warnings++ })
	for i, step := range []struct {
		how, code                 string
		version, format, warnings int
	}{
		{"foreign", "", 1, 14, 0}, // the feed is not served yet
		{"foreign", "", 2, 13, 1},
		{"foreign", "CROSSSLOT", 2, 14, 1},
		{"private", "", 2, 14, 1},
		{"later", "", 2, 14, 1},
		{"own", "", 2, 14, 2}, // the timer fires first
	} {
		typed.SetFormat(m, step.format)
		response := applyAtSecond(t, m, i+1, step.version, must[statemachine.Request](t)(publish.With(step.how)).Command)
		if code := typed.ErrorCode(response); code != step.code || warnings != step.warnings {
			t.Errorf("%+v: got the code %q and %d warnings", step, code, warnings)
		}
	}
}
