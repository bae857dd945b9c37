package smtest_test

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

// portedSum stores and returns the applied index, which alone is no mistake.
type portedSum struct {
	variant      string
	Applied, Sum uint64
}

func (s *portedSum) Apply(meta statemachine.Meta, n uint8) (uint64, error) {
	if meta.Index <= s.Applied && s.variant == "skips" {
		return 0, nil
	}
	s.Applied = meta.Index
	s.Sum += uint64(n)
	return s.Applied, nil
}

func (s *portedSum) Snapshot(w io.Writer) error {
	err := binary.Write(w, binary.BigEndian, []uint64{s.Applied, s.Sum})
	if err == nil && s.variant == "padded" {
		_, err = w.Write(make([]byte, 1024))
	}
	return err
}

func (s *portedSum) Restore(r io.Reader) error {
	read := func(field *uint64, isFaulty bool) error {
		if !isFaulty {
			return binary.Read(r, binary.BigEndian, field)
		}
		var b [8]byte
		_, err := r.Read(b[:])
		*field = binary.BigEndian.Uint64(b[:])
		return err
	}
	return errors.Join(read(&s.Applied, s.variant == "first read"), read(&s.Sum, s.variant == "last read"))
}

// storedSum is a Store in one JSON file.
type storedSum struct {
	portedSum
	Records []statemachine.Record
	path    string
}

func (s *storedSum) Open(dir string) ([]statemachine.Record, error) {
	s.path = filepath.Join(dir, "sum")
	content, err := os.ReadFile(s.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	err = errors.Join(err, json.Unmarshal(content, s))
	return slices.Clone(s.Records), err
}

func (s *storedSum) Commit(changed []statemachine.Record) error {
	for _, r := range changed {
		s.Records = slices.DeleteFunc(s.Records, func(old statemachine.Record) bool { return slices.Equal(old.Key, r.Key) })
		if r.Value != nil {
			s.Records = append(s.Records, statemachine.Record{Key: slices.Clone(r.Key), Value: slices.Clone(r.Value)})
		}
	}
	content, err := json.Marshal(s)
	return errors.Join(err, os.WriteFile(s.path+".new", content, 0o600), os.Rename(s.path+".new", s.path))
}

func (s *storedSum) Close() error {
	if s.variant == "commits" {
		return s.Commit(nil)
	}
	return nil
}

func (s *storedSum) Restore(r io.Reader) error {
	s.Records = nil
	return s.portedSum.Restore(r)
}

// wantPedanticFinding checks that want is a warning, and a failure under Pedantic. An empty want means no finding.
func wantPedanticFinding[M statemachine.StateMachine[uint8, uint64]](t *testing.T, newMachine func() M, want string) {
	t.Setenv("CONNECT_ADVICE", "")
	t.Setenv("CONNECT_SEED", "1")
	smtest.OneProcess(t)
	apply, _ := statemachine.Methods(newMachine)
	check := func(t *testing.T) *recorder {
		r := &recorder{TB: t}
		smtest.Check(r, newMachine, func(r *rand.Rand) (statemachine.Request, error) { return apply.With(uint8(r.IntN(9))) })
		return r
	}

	t.Run("default", func(t *testing.T) {
		r := check(t)
		wantFailure(t, r)
		if !strings.Contains(r.log, want) || strings.Contains(r.log, "Pedantic") != (want != "") {
			t.Errorf("log = %q, want the warning %q", r.log, want)
		}
	})
	if want != "" {
		t.Run("pedantic", func(t *testing.T) {
			smtest.Pedantic(t)
			wantFailure(t, check(t), want)
		})
	}
}

func TestNodeConditions(t *testing.T) {
	for variant, want := range map[string]string{
		"correct":    "",
		"padded":     "",
		"skips":      "the same meta.Index",
		"first read": "io.ReadFull",
		"last read":  "io.ReadFull",
	} {
		t.Run(variant, func(t *testing.T) {
			wantPedanticFinding(t, func() *portedSum { return &portedSum{variant: variant} }, want)
		})
	}
}

func TestNodeConditionsOfStore(t *testing.T) {
	for variant, want := range map[string]string{"correct": "", "skips": "the same meta.Index", "commits": "survived Close"} {
		t.Run(variant, func(t *testing.T) {
			wantPedanticFinding(t, func() *storedSum { return &storedSum{portedSum: portedSum{variant: variant}} }, want)
		})
	}
}
