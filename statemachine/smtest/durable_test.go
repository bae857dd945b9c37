package smtest_test

import (
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/bolt"
	"github.com/connectraft/connect/statemachine/smtest"
)

// scores is a state that fileMachine keeps in a file.
type scores map[string]int

var (
	score = statemachine.Write("score", func(s scores, _ statemachine.Meta, name string) (int, error) {
		s[name]++
		return s[name], nil
	})
	scoreOf = statemachine.Read("score-of", func(s scores, name string) (int, error) { return s[name], nil })
)

func drawScores(r *rand.Rand) (statemachine.Request, error) {
	name := string(rune('a' + r.IntN(5)))
	if r.IntN(4) == 0 {
		return scoreOf.With(name)
	}
	return score.With(name)
}

// fileMachine writes its entire state with each commit. It has a bug that the test selects.
type fileMachine struct {
	commands *statemachine.Commands[scores]
	mistake  string
	dir      string
	scores   scores
	records  map[string][]byte
	before   map[string][]byte // the previous commit's records, for "two files"
}

type saved struct {
	Scores  scores            `json:",omitempty"`
	Records map[string][]byte `json:",omitempty"`
}

func newFileMachine(mistake string) func(...statemachine.On[scores]) (statemachine.Machine, error) {
	return func(commands ...statemachine.On[scores]) (statemachine.Machine, error) {
		table, err := statemachine.NewCommands(commands...)
		return &fileMachine{commands: table, mistake: mistake}, err
	}
}

func (m *fileMachine) Apply(meta statemachine.Meta, command []byte) ([]byte, error) {
	return m.commands.Apply(m.scores, meta, command)
}

func (m *fileMachine) Query(query []byte) ([]byte, error) { return m.commands.Query(m.scores, query) }

func (m *fileMachine) View() func([]byte) ([]byte, error) {
	if m.mistake == "old view" {
		return func(query []byte) ([]byte, error) { return m.commands.Query(scores{}, query) }
	}
	state := maps.Clone(m.scores)
	return func(query []byte) ([]byte, error) { return m.commands.Query(state, query) }
}

func (m *fileMachine) Snapshot(w io.Writer) error { return json.NewEncoder(w).Encode(m.scores) }

func (m *fileMachine) Restore(r io.Reader) error {
	m.scores, m.records = scores{}, map[string][]byte{}
	return json.NewDecoder(r).Decode(&m.scores)
}

func (m *fileMachine) Open(dir string) (records []statemachine.Record, err error) {
	s := saved{scores{}, map[string][]byte{}}
	for _, name := range []string{"state", "records"} { // the second file exists only with the "two files" bug
		data, err := os.ReadFile(filepath.Join(dir, name))
		if err == nil {
			err = json.Unmarshal(data, &s)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	m.dir, m.scores, m.records = dir, s.Scores, s.Records
	for key, value := range s.Records {
		records = append(records, statemachine.Record{Key: []byte(key), Value: value})
	}
	return records, nil
}

func (m *fileMachine) Commit(changed []statemachine.Record) error {
	for _, r := range changed {
		if delete(m.records, string(r.Key)); r.Value != nil {
			m.records[string(r.Key)] = r.Value
		}
	}
	switch m.mistake {
	case "two files": // the records are always one commit older than the state
		before := m.before
		m.before = maps.Clone(m.records)
		return errors.Join(m.write("state", saved{Scores: m.scores}), m.write("records", saved{Records: before}))
	case "one commit":
		if _, err := os.Stat(filepath.Join(m.dir, "state")); err == nil {
			return nil
		}
	}
	return m.write("state", saved{m.scores, m.records})
}

func (m *fileMachine) write(name string, s saved) error {
	data, err := json.Marshal(s)
	path := filepath.Join(m.dir, name)
	return errors.Join(err, os.WriteFile(path+".new", data, 0o600), os.Rename(path+".new", path))
}

func (m *fileMachine) Close() error { return nil }

// TestCheckDurable verifies that CheckDurable detects each durability bug, and accepts a correct machine.
func TestCheckDurable(t *testing.T) {
	for mistake, want := range map[string]string{
		"none":       "",
		"two files":  "a replica that was",
		"one commit": "commit",
		"old view":   "a View created after command",
	} {
		t.Run(mistake, func(t *testing.T) {
			r := &recorder{TB: t}
			smtest.CheckDurable(r, newFileMachine(mistake), drawScores)
			found := strings.Join(r.failures, "\n")
			if (want == "") != (found == "") || !strings.Contains(found, want) {
				t.Errorf("found %q, want %q", found, want)
			}
			t.Logf("%s", found)
		})
	}
}

// The child processes of the second call run the test again, and must not stop at the first call.
func TestCheckDurableTwice(t *testing.T) {
	fulltest.Only(t)
	t.Setenv("CONNECT_SEED", "1")
	r := &recorder{TB: t}
	smtest.CheckDurable(r, newFileMachine("none"), drawScores)

	next := statemachine.Write("next", func(tx *bbolt.Tx, _ statemachine.Meta, _ struct{}) (uint64, error) {
		return tx.Bucket([]byte("ids")).NextSequence()
	})
	smtest.CheckDurable(r, bolt.Buckets("ids"), func(*rand.Rand) (statemachine.Request, error) {
		return next.With(struct{}{})
	})
	if len(r.failures) > 0 {
		t.Errorf("two correct machines failed: %q", r.failures)
	}
}

// A test that ranges over a Go map of cases can call Check before CheckDurable in only one process.
func TestCheckDurableIgnoresTheOrderOfOtherChecks(t *testing.T) {
	fulltest.Only(t)
	t.Setenv("CONNECT_SEED", "1")
	r := &recorder{TB: t}
	if isParent := os.Getenv("CONNECT_DURABLE_CHILD") == ""; isParent {
		smtest.OneProcess(r)
		add := statemachine.Write("add", func(n *int, _ statemachine.Meta, by int) (int, error) {
			*n += by
			return *n, nil
		})
		smtest.Check(r, func() *int { return new(int) }, func(*rand.Rand) (statemachine.Request, error) {
			return add.With(1)
		})
	}

	smtest.CheckDurable(r, newFileMachine("none"), drawScores)
	if len(r.failures) > 0 {
		t.Errorf("a correct machine failed: %q", r.failures)
	}
}
