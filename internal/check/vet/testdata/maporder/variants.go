package maporder

import (
	"errors"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/connectraft/connect/statemachine"
)

var _ = statemachine.Write("allowed", func(s *State, _ statemachine.Meta, _ int) (string, error) {
	for k, n := range s.Load { //connect:allow at most one load is negative
		if n < 0 {
			return k, nil
		}
	}
	return "", nil
})

var _ = statemachine.Write("assigned", func(s *State, _ statemachine.Meta, job string) (int, error) {
	for k, v := range maps.All(s.Jobs) { // want if several entries match
		if v == "" {
			s.Jobs[k] = job
			return 0, nil
		}
	}
	return 0, nil
})

var _ = statemachine.Write("notempty", func(s *State, _ statemachine.Meta, _ int) (string, error) {
	if len(s.Jobs) < 1 {
		return "", nil
	}
	return slices.Collect(maps.Keys(s.Jobs))[0], nil // want this list
})

var _ = statemachine.Write("rejected", func(s *State, _ statemachine.Meta, _ int) (int, error) {
	for k, n := range s.Load {
		if n < 0 {
			return 0, statemachine.NewError("NEGATIVE", k)
		}
	}
	return 0, nil
})

func (s *State) mail(m statemachine.Meta, to string) { s.Mail.Add(m, to) }

func (s *State) notify(m statemachine.Meta, user string) {
	s.Events.Append(m, "users/"+user, "done", statemachine.Retention{})
}

var _ = statemachine.Write("queues", func(s *State, m statemachine.Meta, topic string) (int, error) {
	for k := range s.Jobs { // want adds events, effects or timers
		s.mail(m, k)
	}
	for k := range s.Jobs { // want adds events, effects or timers
		s.Events.Append(m, topic, k, statemachine.Retention{})
	}
	for k, v := range s.Jobs { // each entry has its own topic
		s.Events.Append(m, k, v, statemachine.Retention{})
		s.notify(m, k)
	}
	for k, v := range s.Jobs { // a lookup
		if strings.EqualFold(v, topic) {
			s.mail(m, k)
			break
		}
	}
	return 0, nil
})

// Advice that can fail a build has precedence, whether its rule runs earlier or later.
var _ = statemachine.Write("laterrule", func(s *State, _ statemachine.Meta, a string) (int, error) {
	s.Catalog[a] = slices.Collect(maps.Keys(s.Jobs)) // want not rolled back
	if a == "" {
		return 0, errors.New("empty")
	}
	s.Total++
	return 0, nil
})

var _ = statemachine.Write("earlierrule", func(s *State, _ statemachine.Meta, _ int) (int, error) {
	s.List = slices.Collect(maps.Keys(s.Jobs))[:int(math.Exp(1))] // want rounds differently
	return 0, nil
})
