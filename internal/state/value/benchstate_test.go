package value_test

import (
	"bytes"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/connectraft/connect/statemachine"
)

// BenchmarkState measures snapshots and restores of states that share nothing, and that therefore pay for
// the search without a gain. It uses only the public API, so it also runs in earlier releases.
func BenchmarkState(b *testing.B) {
	const count = 200_000
	type account struct {
		Name    string
		Cents   int
		Created time.Time
	}
	type row struct {
		Name string
		Tags []string
		Note *string
	}
	newAccount := func(i int) *account { return &account{fmt.Sprint("name-", i), i, time.Unix(int64(i), 0).UTC()} }

	benchmarkState(b, "numbers", func(s *map[string]int) {
		*s = map[string]int{}
		for i := range count {
			(*s)[fmt.Sprint("key-", i)] = i
		}
	})
	benchmarkState(b, "pointers", func(s *map[string]*account) {
		*s = map[string]*account{}
		for i := range count {
			(*s)[fmt.Sprint("key-", i)] = newAccount(i)
		}
	})
	benchmarkState(b, "valuesInMap", func(s *statemachine.Map[int, account]) {
		for i := range count {
			s.Set(i, *newAccount(i))
		}
	})
	benchmarkState(b, "pointersInMap", func(s *statemachine.Map[int, *account]) {
		for i := range count {
			s.Set(i*7919%count, newAccount(i))
		}
	})
	benchmarkState(b, "pointersAndSlices", func(s *statemachine.Map[int, row]) {
		for i := range count {
			s.Set(i*7919%count, row{fmt.Sprint("name-", i), []string{"a", "b"}, new("note")})
		}
	})
	benchmarkState(b, "smallMaps", func(s *statemachine.Map[int, map[int]int]) {
		for i := range count {
			s.Set(i, map[int]int{i: i})
		}
	})
	type optional struct {
		Name, Email *string
		Age, Score  *int
	}
	benchmarkState(b, "pointersInSlice", func(s *[]optional) {
		for i := range count {
			*s = append(*s, optional{new("name"), new("a@example.com"), new(i), new(i)})
		}
	})
	type blob struct {
		Data  []byte
		Level *uint8
	}
	benchmarkState(b, "bytesAndPointer", func(s *blob) { *s = blob{make([]byte, 64<<20), new(uint8)} })
}

func benchmarkState[F any](b *testing.B, name string, fill func(*F)) {
	type state struct{ Field F }
	run := func(operation string, f func(m statemachine.Machine, snapshot []byte) error) {
		b.Run(name+"/"+operation, func(b *testing.B) {
			var s *state
			m, err := statemachine.NewMachine(func() *state { s = new(state); return s },
				statemachine.Read("read", func(*state, bool) (bool, error) { return true, nil }))
			if err != nil {
				b.Fatal(err)
			}
			fill(&s.Field)
			var snapshot bytes.Buffer
			err = m.Snapshot(&snapshot)

			b.ReportAllocs()
			for err == nil && b.Loop() {
				err = f(m, snapshot.Bytes())
			}
			if err != nil {
				b.Fatal(err)
			}
		})
	}

	run("snapshot", func(m statemachine.Machine, _ []byte) error {
		if write := m.(statemachine.Freezer).Freeze(); write != nil {
			return write(io.Discard)
		}
		return m.Snapshot(io.Discard)
	})
	run("restore", func(m statemachine.Machine, snapshot []byte) error { return m.Restore(bytes.NewReader(snapshot)) })
}
