package statemachine_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/heaptest"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

type payloadState struct {
	Indexes statemachine.Indexes
	Map     statemachine.Map[int, string]
	Table   statemachine.Table[int, string]
	Timers  statemachine.Timers[string]
	Outbox  statemachine.Outbox[string]
	Feed    statemachine.Feed[string]
}

func newPayloadState(t *testing.T) (*payloadState, statemachine.Meta) {
	return smtest.NewState(t, func() *payloadState { return new(payloadState) },
		statemachine.Index("payload", func(s *payloadState) *statemachine.Table[int, string] { return &s.Table },
			func(row string) statemachine.Key { return statemachine.NewKey(row) }),
		statemachine.Timer("timer", func(s *payloadState) *statemachine.Timers[string] { return &s.Timers },
			func(*payloadState, statemachine.Meta, string) {}),
		statemachine.Effect("effect", func(s *payloadState) *statemachine.Outbox[string] { return &s.Outbox },
			func(*payloadState, statemachine.Meta, string, struct{}, error) {}))
}

// Each container is filled in ascending order, and then loses most of its payloads.
func TestRemovedPayloadsAreGarbage(t *testing.T) {
	const count, keptEvery, payloadBytes = 2000, 100, 2048
	payload := func(i int) string { return fmt.Sprintf("%08d", i) + strings.Repeat("p", payloadBytes-8) }
	isRemoved := func(i int) bool { return i%keptEvery != 0 }
	fillAndRemove := func(add, remove func(i int)) {
		for i := range count {
			add(i)
		}
		for i := range count {
			if isRemoved(i) {
				remove(i)
			}
		}
	}

	for name, use := range map[string]func(*testing.T, *payloadState, statemachine.Meta){
		"Map": func(_ *testing.T, s *payloadState, _ statemachine.Meta) {
			fillAndRemove(func(i int) { s.Map.Set(i, payload(i)) }, func(i int) { s.Map.Set(i, "") })
		},
		"Table": func(t *testing.T, s *payloadState, _ statemachine.Meta) {
			put := func(i int, row string) {
				if err := s.Table.Put(i, row); err != nil {
					t.Fatal(err)
				}
			}
			fillAndRemove(func(i int) { put(i, payload(i)) }, func(i int) { put(i, "") })
		},
		"Timers": func(_ *testing.T, s *payloadState, meta statemachine.Meta) {
			set := func(i int) { s.Timers.Set(payload(i), meta.Time.Add(time.Duration(i))) }
			fillAndRemove(set, func(i int) { s.Timers.Delete(payload(i)) })
		},
		"Outbox": func(_ *testing.T, s *payloadState, meta statemachine.Meta) {
			removed := map[string]bool{}
			for i := range count {
				removed[s.Outbox.Add(meta, payload(i))] = isRemoved(i)
			}
			s.Outbox.DeleteFunc(func(key, _ string) bool { return removed[key] })
		},
		"Feed": func(_ *testing.T, s *payloadState, meta statemachine.Meta) {
			topic := func(i int) string { return fmt.Sprintf("%04d", i/2) }
			add := func(i int) { s.Feed.Append(meta, topic(i), payload(i), statemachine.Retention{}) }
			fillAndRemove(add, func(i int) { s.Feed.Trim(topic(i), uint64(i%2+1)) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, meta := newPayloadState(t)
			heaptest.AtMost(t, count*payloadBytes/4, func() any {
				use(t, s, meta)
				return s
			})
		})
	}
}

// A short value must not keep the log entry or the snapshot alive that it was decoded from.
func TestDecodedValuesDoNotRetainTheirInput(t *testing.T) {
	const count, payloadBytes = 1000, 2048
	type row struct {
		Text    string
		Bytes   []byte
		Payload string
	}
	type state struct{ Rows statemachine.Map[uint64, row] }
	add := statemachine.Write("add", func(s *state, meta statemachine.Meta, r row) (struct{}, error) {
		s.Rows.Set(meta.Index, r)
		return struct{}{}, nil
	})
	strip := statemachine.Write("strip", func(s *state, _ statemachine.Meta, _ struct{}) (struct{}, error) {
		for key, r := range s.Rows.All() {
			s.Rows.Set(key, row{Text: r.Text, Bytes: r.Bytes})
		}
		return struct{}{}, nil
	})

	for name, isRestored := range map[string]bool{"log entry": false, "snapshot": true} {
		t.Run(name, func(t *testing.T) {
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			m, err := statemachine.NewMachine(func() *state { return new(state) }, add, strip)
			check(err)
			var meta statemachine.Meta
			apply := func(request statemachine.Request, err error) {
				check(err)
				meta.Index++
				_, err = m.Apply(meta, request.Command)
				check(err)
			}

			heaptest.AtMost(t, count*payloadBytes/4, func() any {
				for range count {
					apply(add.With(row{"text", []byte("bytes"), strings.Repeat("p", payloadBytes)}))
				}
				if isRestored {
					var snapshot bytes.Buffer
					check(m.Snapshot(&snapshot))
					check(m.Restore(&snapshot))
				}
				apply(strip.With(struct{}{}))
				return m
			})
		})
	}
}
