package smtest_test

import (
	"encoding/json"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

// throttle skips two commands after each 7. Its snapshot loses data only during such a pause.
type throttle struct {
	Accepted int
	pause    int
}

func (s *throttle) Apply(_ statemachine.Meta, n uint8) (int, error) {
	if s.pause > 0 {
		s.pause--
		return s.Accepted, nil
	}
	if n == 7 {
		s.pause = 2
	}
	s.Accepted++
	return s.Accepted, nil
}

func (s *throttle) Snapshot(w io.Writer) error { return json.NewEncoder(w).Encode(s) }
func (s *throttle) Restore(r io.Reader) error  { return json.NewDecoder(r).Decode(s) }

func TestRestartNamesTheFieldThatASnapshotLoses(t *testing.T) {
	fulltest.Only(t)
	t.Setenv("CONNECT_SEED", "2") // only the restart in a new process takes its snapshot during a pause
	newThrottle := func() *throttle { return new(throttle) }
	apply, _ := statemachine.Methods(newThrottle)

	r := &recorder{TB: t}
	smtest.Check(r, newThrottle, func(r *rand.Rand) (statemachine.Request, error) { return apply.With(uint8(5 + r.IntN(3))) })
	wantFailure(t, r, "but a replica restored from a snapshot returned", "state.pause is 0 vs.", "Snapshot (restart_test.go:")
	if strings.Contains(r.failures[0], "variable") {
		t.Error("the report blames a package variable")
	}
}
