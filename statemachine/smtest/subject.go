package smtest

import (
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/check/vet"
	"github.com/connectraft/connect/internal/state/backing"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/test/waittest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// subject is the machine that one call of Check, CheckMachine, Simulate or CheckDurable tests, and what all its seeds have found.
type subject struct {
	options
	t          testing.TB
	call       int // how many such calls the test has made, with this one
	seeds      []uint64
	newMachine func([]statemachine.Request) (statemachine.Machine, error)
	draw       Draw
	// isSimulated says that the simulator runs the machine too. Reads of words are compared there only, and no reads run concurrently.
	isSimulated bool
	// hasEvents is set if ticks, effect results and upgrades are applied between the generated commands.
	hasEvents bool

	stateType reflect.Type // nil until there is a copy
	newState  any          // the function that makes a state; nil = the machine is not one of typed commands
	isLarge   bool         // a snapshot was larger than watchedBytes

	tally    tally
	noClock  string // why copies did not run on the virtual clock; "" = they all did
	notes    []string
	warnings []string
}

func newSubject(t testing.TB, seedCount int, newMachine func([]statemachine.Request) (statemachine.Machine, error), draw Draw) *subject {
	t.Helper()
	s := &subject{options: optionsOf(t), t: t, seeds: seeds(t, seedCount), draw: draw, tally: tally{}}
	s.hasEvents = slices.ContainsFunc(s.declared, isInternal)
	configure(t, func(o *options) { o.calls++; s.call = o.calls })
	s.newMachine = func(requests []statemachine.Request) (statemachine.Machine, error) {
		m, err := newMachine(requests)
		if err == nil && s.stateType == nil {
			s.stateType = reflect.TypeOf((&replica{machine: m}).state())
			if d, ok := m.(typed.Declarer); ok {
				s.newState, _ = d.Declared()
			}
		}
		return m, err
	}
	return s
}

// newServiceSubject is like newSubject, but takes the declarations from the service if its machine reports them.
func newServiceSubject(t testing.TB, seedCount int, service server.Service, draw Draw) *subject {
	t.Helper()
	s := newSubject(t, seedCount, func([]statemachine.Request) (statemachine.Machine, error) { return service.NewMachine() }, draw)
	m, _ := service.NewMachine() // the first replica reports the error
	if d, ok := m.(typed.Declarer); ok {
		_, s.declared = d.Declared()
		s.hasEvents = slices.ContainsFunc(s.declared, isInternal)
	}
	return s
}

// run calls test for each seed, and then makes the judgements that need all of them.
func (s *subject) run(test func(*check) error) {
	s.t.Helper()
	if order := os.Getenv(processVariable); order != "" {
		s.serveParent(order)
		return
	}
	defer s.log()
	var elsewhere, onDisk []*check
	for _, seed := range s.seeds {
		c := s.newCheck(seed)
		if err := test(c); err != nil {
			s.fail(seed, err)
			return
		}
		if c.first != nil && !c.isSimulated {
			onDisk = append(onDisk, c)
		}
		if c.first != nil && len(elsewhere) < processSeeds {
			elsewhere = append(elsewhere, c)
		}
	}
	if len(elsewhere) > 0 {
		if seed, err := s.compareProcess(elsewhere); err != nil {
			s.fail(seed, err)
			return
		}
	}
	if err := s.judge(); err != nil {
		s.t.Errorf("%s", printable(err.Error()))
		return
	}
	// This runs last, because many mistakes also cause a difference on disk, and the checks above explain them better.
	for _, c := range onDisk {
		err := c.orRareDifference(c.checkDiskStorage())
		if !errors.Is(err, backing.ErrModifiedScanned) { // a modification during Scan always fails the test
			err = c.advise("disk storage", err)
		}
		if err != nil {
			s.fail(c.seed, err)
			return
		}
	}
}

// patience is the longest time limit.
var patience = waittest.Timeout

// timeLimit returns how long to wait for something that may never end. It leaves most of the test's time to the rest.
// The test must not be on a virtual clock.
func (s *subject) timeLimit() time.Duration {
	if t := testOf(s.t); t != nil {
		if deadline, ok := t.Deadline(); ok {
			return min(patience, time.Until(deadline)/4)
		}
	}
	return patience
}

func (s *subject) fail(seed uint64, err error) {
	s.t.Helper()
	s.t.Errorf("%s\nto reproduce seed %d: %s=%d go test -run '^%s$'", printable(err.Error()), seed, seedVariable, seed, s.t.Name())
}

// warn reports something that is usually a mistake, and does not fail the test.
func (s *subject) warn(format string, args ...any) {
	text := printable("warning: " + fmt.Sprintf(format, args...))
	if slices.Contains(s.warnings, text) {
		return
	}
	s.warnings = append(s.warnings, text)
	logWarning(s.t, text)
}

func logWarning(t testing.TB, text string) {
	t.Logf("%s", text)
	if !testing.Verbose() { // the log is shown only if the test fails
		fmt.Fprintf(os.Stderr, "%s: %s\n", t.Name(), text)
	}
}

// advise turns the error of a check into a warning, once per topic, or returns it if the user wants advice to fail. Every new check
// that can reject a working service must use it, so that existing tests keep passing.
func (c *check) advise(topic string, err error) error {
	if err == nil || vet.AdviceFails() {
		return err
	}
	if !slices.ContainsFunc(c.warnings, func(text string) bool { return strings.HasPrefix(text, "warning: "+topic+":") }) {
		c.warn("%s: %v\nTo fail the test on this advice, set CONNECT_ADVICE=fail (seed %d)", topic, err, c.seed)
	}
	return nil
}

// pedantic is like advise, for the findings that [Pedantic] also turns into failures.
func (c *check) pedantic(topic string, err error) error {
	if err == nil || c.failsPedantically() {
		return err
	}
	return c.advise(topic, fmt.Errorf("%w\nThis is a failure after smtest.Pedantic(t)", err))
}

func (s *subject) failsPedantically() bool { return s.isPedantic || vet.AdviceFails() }

// note reports a part of the test that could not run.
func (s *subject) note(format string, args ...any) {
	s.notes = append(s.notes, fmt.Sprintf(format, args...))
}

func (s *subject) log() {
	s.t.Helper()
	if s.noClock != "" {
		s.note("writes were not tested with skewed clocks, because %s", s.noClock)
	}
	s.t.Logf("\n%s", printable(s.tally.String()))
	for _, text := range s.notes {
		s.t.Logf("%s", printable(text))
	}
}

// writes returns the functions that change the state, as far as they are known.
func (s *subject) writes() []any {
	functions := []any{s.method("Wake"), s.method("NextWake")}
	if s.newState == nil {
		functions = append(functions, s.method("Apply"))
	}
	for _, name := range s.tally.names() {
		if d := s.tally[name].declaration; d != nil && !d.IsRead {
			functions = append(functions, d.Func)
		}
	}
	for _, d := range s.declared {
		if d.IsInternal {
			functions = append(functions, d.Func)
		}
	}
	return functions
}
