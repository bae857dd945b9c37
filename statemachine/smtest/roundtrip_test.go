package smtest_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

type memo struct {
	Key, Text string
	Size      int
}

// memos is a StateMachine whose snapshot has one line for each memo.
type memos struct {
	mistake string
	byKey   map[string]memo
	writes  int
	drained []string // empty after a write, and nil after Restore
}

func (m *memos) Apply(_ statemachine.Meta, c memo) ([]string, error) {
	m.byKey[c.Key], m.drained = c, []string{}
	if m.mistake == "prefix index" {
		for i := range len(c.Key) {
			m.byKey[c.Key[:i]] = memo{Key: c.Key[:i]}
		}
	}
	if m.mistake == "cache" {
		m.writes++
	}
	return nil, nil
}

func (m *memos) Query(c memo) ([]string, error) {
	switch m.mistake {
	case "saves nothing":
		panic("not a query")
	case "empty slice":
		return m.drained, nil
	case "unsorted query":
		return slices.Collect(maps.Keys(m.byKey)), nil
	}
	return []string{fmt.Sprint(m.byKey[c.Key])}, nil
}

func (m *memos) Snapshot(w io.Writer) error {
	for _, key := range slices.Sorted(maps.Keys(m.byKey)) {
		c := m.byKey[key]
		switch m.mistake {
		case "saves nothing":
			continue
		case "omits text":
			c.Text = ""
		case "float":
			c.Size = int(float64(c.Size))
		case "zero":
			if c.Size == 0 {
				continue
			}
		}
		if err := json.NewEncoder(w).Encode(c); err != nil {
			return err
		}
	}
	return nil
}

func (m *memos) Restore(r io.Reader) error {
	lines := bufio.NewScanner(r)
	if m.mistake != "long line" {
		lines.Buffer(nil, 1<<20)
	}
	for lines.Scan() {
		var c memo
		if err := json.Unmarshal(lines.Bytes(), &c); err != nil {
			return err
		}
		m.byKey[c.Key] = c
	}
	return nil
}

func TestCustomSnapshotRoundTrip(t *testing.T) {
	fulltest.Only(t)
	t.Setenv("CONNECT_ADVICE", "")
	t.Setenv("CONNECT_SEED", "1")
	smtest.OneProcess(t)
	for mistake, c := range map[string]struct {
		want        string
		alwaysFails bool
	}{
		"saves nothing":  {"restored): state.byKey", true},
		"omits text":     {"restored): a read", true},
		"long line":      {want: "bytes unread"},
		"float":          {want: "9007199254740993"},
		"zero":           {want: `"size":0`},
		"prefix index":   {want: "could exhaust the memory"},
		"cache":          {},
		"empty slice":    {},
		"unsorted query": {},
	} {
		t.Run(mistake, func(t *testing.T) {
			check := func() *recorder {
				newMemos := func() *memos { return &memos{mistake: mistake, byKey: map[string]memo{}} }
				apply, _ := statemachine.Methods(newMemos)
				r := &recorder{TB: t}
				smtest.Check(r, newMemos, func(r *rand.Rand) (statemachine.Request, error) {
					return apply.With(memo{fmt.Sprint(r.IntN(3)), fmt.Sprint(r.Int()), 1 + r.IntN(9)})
				})
				return r
			}
			smtest.Thorough(t)
			if !c.alwaysFails {
				r := check()
				wantFailure(t, r)
				if c.want == "" {
					if strings.Contains(r.log, "Pedantic") {
						t.Error(r.log)
					}
					return
				}
				smtest.Pedantic(t)
			}
			wantFailure(t, check(), c.want)
		})
	}
}

// unopenedStore has the methods of a Store, but is not a StateMachine.
type unopenedStore struct{ Sum int }

func (*unopenedStore) Open(string) ([]statemachine.Record, error) { panic("opened") }
func (*unopenedStore) Commit([]statemachine.Record) error         { return nil }
func (*unopenedStore) Close() error                               { return nil }

func TestCheckDoesNotOpenATypedState(t *testing.T) {
	t.Setenv("CONNECT_SEED", "1")
	smtest.OneProcess(t)
	add := statemachine.Write("add", func(s *unopenedStore, _ statemachine.Meta, n int) (int, error) {
		s.Sum += n
		return s.Sum, nil
	})
	smtest.Check(t, func() *unopenedStore { return new(unopenedStore) }, func(r *rand.Rand) (statemachine.Request, error) {
		return add.With(r.IntN(9))
	})
}
