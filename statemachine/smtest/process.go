package smtest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/check/vet"
	"github.com/connectraft/connect/internal/system/private"
)

// Some inputs are the same for all copies in a process: its id, its time zone, its environment, and the package-level variables
// that are set at its start. So the test runs once more in a child process, up to the same call, and the traces are compared.
// Not every test can run twice, so that happens only if the source of the service shows such an input.

// processVariable marks that child process, and names the file that holds its processOrder as JSON.
const processVariable = "CONNECT_CHECK_CHILD"

// The child starts as this process did. Tests change both values, and some set a variable that makes the test binary act as a server.
var (
	startEnvironment = os.Environ()
	startDir, _      = os.Getwd()
)

// processSeeds is how many seeds the child process runs.
const processSeeds = 5

// hasStuckChild says that a child process has run out of time. Others would probably wait for the same thing.
var hasStuckChild atomic.Bool

// processOrder is the input of the child process.
type processOrder struct {
	Test       string
	Call       int // of Check, CheckMachine or Simulate in that test
	Seeds      []uint64
	IsDetailed bool
	SetsClock  bool   // the parent could not use the virtual clock, so the child tries
	Report     string // the file for the processReport
	// Restart, if set, makes the child run only the restart of the first seed.
	Restart *restartOrder
}

// processReport is the output of the child process.
type processReport struct {
	Commands string      // see identity
	Traces   [][2]*trace // by seed: in the zone of the parent, and in another
	// Failure is the error of a restart, or what the replicas with other clocks have found for FailedSeed.
	Failure    string
	FailedSeed uint64
	NoClock    string // why the child could not use the virtual clock either
	// Answers and State are the responses and the final snapshot after a restart.
	Answers [][]byte
	State   []byte
}

// serveParent does the work of a child process and ends its test, if this is the call that the parent means.
func (s *subject) serveParent(file string) {
	var order processOrder
	encoded, err := os.ReadFile(file)
	if err != nil || json.Unmarshal(encoded, &order) != nil || order.Test != s.t.Name() || order.Call != s.call {
		return
	}
	defer s.t.SkipNow() // not os.Exit, so that the test and TestMain clean up
	var report processReport
	if order.Restart != nil {
		if err := s.newCheck(order.Seeds[0]).restart(order.Restart, &report); err != nil {
			report.Failure = err.Error()
		}
		_ = writeJSON(order.Report, report) // the parent notices a missing report
		return
	}
	local := time.Local
	_, offset := time.Now().Zone()
	const distance = 10*3600 + 45*60 // so that the minute, the hour and often the date differ
	other := time.FixedZone("smtest", offset-distance)
	for _, seed := range order.Seeds {
		c := s.newCheck(seed)
		if c.drawWithAnswers(c.inMemory) != nil || len(c.requests) == 0 {
			return
		}
		report.Commands = cmp.Or(report.Commands, c.identity())
		var traces [2]*trace
		for i, zone := range []*time.Location{local, other} {
			time.Local = zone
			if traces[i], _ = c.record(firstCopy, len(c.requests), order.IsDetailed); traces[i] == nil {
				return
			}
		}
		time.Local = local
		report.Traces = append(report.Traces, traces)
		if order.SetsClock && report.Failure == "" && c.count(c.inMemory) == nil { // blame needs the tally
			c.chooseClock()
			if err := c.compareVariations(traces[0], c.clocks()); err != nil {
				report.Failure, report.FailedSeed = err.Error(), seed
			}
		}
	}
	report.NoClock = s.noClock
	_ = writeJSON(order.Report, report) // the parent notices a missing report
}

func writeJSON(file string, v any) error {
	encoded, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return os.WriteFile(file, encoded, 0o600)
}

// canRunChild reports whether the test may run again in a child process.
func (s *subject) canRunChild() bool {
	return !s.hasOneProcess && strings.HasPrefix(s.t.Name(), "Test") && os.Getenv(childVariable) == "" && !isOnVirtualClock()
}

// identity returns what tells this call from the others of a test, which may come in another order in the child.
func (c *check) identity() string {
	names := map[string]bool{}
	for _, request := range c.requests {
		if d := private.Of(request).Declaration(); d != nil && !d.IsInternal {
			function := locate(d.Func).Name
			names[d.Name+" "+function] = true
		}
	}
	return fmt.Sprint(slices.Sorted(maps.Keys(names)))
}

// compareProcess compares the first copies of some seeds with those of a child process. A child that does not get as far is
// not the service's mistake, so that is only logged.
func (s *subject) compareProcess(checks []*check) (seed uint64, err error) {
	if !s.canRunChild() {
		return 0, nil
	}
	order := processOrder{Test: s.t.Name(), Call: s.call, SetsClock: s.noClock != "" && !s.hasRealClock}
	suspects := s.suspects(append(s.writes(), s.newState)...)
	if !slices.ContainsFunc(suspects, func(one vet.Suspect) bool {
		return one.IsPerProcess() || one.Cause == vet.ByZone || order.SetsClock && (one.Cause == vet.ByClock || one.Cause == vet.ByTimer)
	}) {
		return 0, nil
	}
	if s.source().HasTestMain(startDir) {
		s.note("skipped the child process check: the package has a TestMain, which may not be safe to run twice")
		return 0, nil
	}
	for _, c := range checks {
		order.Seeds = append(order.Seeds, c.seed)
	}
	report, err := s.runChild(order)
	if err != nil {
		s.note("skipped the child process check: %v", err)
		return 0, nil
	}
	if report.Commands != checks[0].identity() {
		s.note("skipped the child process check: the test generated different commands in the child process")
		return 0, nil
	}
	if order.SetsClock {
		s.noClock = report.NoClock
	}
	if report.Failure != "" {
		return report.FailedSeed, errors.New(report.Failure)
	}
	for i, c := range checks {
		d, causes, err := c.divergeElsewhere(report.Traces[i], c.first)
		if err != nil {
			s.note("the replica in another process was not compared: %v", err)
			break
		}
		if d == nil {
			continue
		}
		err = c.explainElsewhere(order, d, causes)
		if causes[0] == vet.ByZone || s.dependsOnProcess() {
			return c.seed, err
		}
		s.warn("%v\nIf the test causes this difference, call smtest.OneProcess(t)", err)
		break
	}
	return 0, nil
}

// dependsOnProcess reports whether the source of the service explains a difference between processes. The test itself may have
// given the new state something of its process, such as a random key.
func (s *subject) dependsOnProcess() bool {
	isOfService := func(one vet.Suspect) bool { return one.IsPerProcess() && !strings.Contains(one.Place, "_test.go:") }
	return slices.ContainsFunc(s.suspects(s.writes()...), vet.Suspect.IsPerProcess) ||
		slices.ContainsFunc(s.suspects(s.newState), isOfService)
}

func (c *check) divergeElsewhere(traces [2]*trace, want *trace) (*divergence, []vet.Cause, error) {
	traces[0].variation = variation{name: "a replica in another process", isElsewhere: true}
	traces[1].variation = variation{name: "a replica in another time zone", isElsewhere: true}
	if d, err := c.diverge(traces[0], want); d != nil || err != nil {
		return d, []vet.Cause{vet.ByProcess, vet.ByEnvironment, vet.ByVariable, vet.ByRandom, vet.ByClock}, err
	}
	d, err := c.diverge(traces[1], want)
	return d, []vet.Cause{vet.ByZone}, err
}

// explainElsewhere runs another child, which takes a snapshot after every command.
func (c *check) explainElsewhere(order processOrder, d *divergence, causes []vet.Cause) error {
	order.Seeds, order.IsDetailed, order.SetsClock = []uint64{c.seed}, true, false
	report, errChild := c.runChild(order)
	want, err := c.record(firstCopy, d.after, true)
	if errChild == nil && err == nil {
		if exact, why, err := c.divergeElsewhere(report.Traces[0], want); exact != nil && err == nil {
			d, causes = exact, why
		}
	}
	return c.report(d, causes)
}

func (s *subject) runChild(order processOrder) (report processReport, err error) {
	if hasStuckChild.Load() {
		return report, errors.New("an earlier child process did not exit")
	}
	program, err := os.Executable()
	if err != nil {
		return report, err
	}
	dir, err := os.MkdirTemp("", "smtest")
	if err != nil {
		return report, err
	}
	defer os.RemoveAll(dir)
	order.Report = filepath.Join(dir, "report")
	orderFile := filepath.Join(dir, "order")
	if err := writeJSON(orderFile, order); err != nil {
		return report, err
	}
	limit := s.timeLimit()
	ctx, cancel := context.WithTimeout(s.t.Context(), limit)
	defer cancel()
	child := exec.CommandContext(ctx, program, childArguments(order.Test)...)
	child.Dir = startDir
	child.Env = append(slices.Clone(startEnvironment), processVariable+"="+orderFile, fmt.Sprint("GOMAXPROCS=", runtime.GOMAXPROCS(0)+1),
		"GORACE="+os.Getenv("GORACE")+" atexit_sleep_ms=0")
	for _, found := range s.suspects(append(s.writes(), s.newState)...) {
		if found.Variable != "" {
			child.Env = append(child.Env, found.Variable+"="+os.Getenv(found.Variable)+"1")
		}
	}
	errRun := child.Run()
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		hasStuckChild.Store(true)
		s.warn("this test was run again in a child process, which did not exit within %v. The child may be waiting for a lock or a port that this "+
			"process holds: call smtest.OneProcess(t)", limit.Round(time.Second))
	}
	encoded, err := os.ReadFile(order.Report)
	if err != nil {
		return report, errors.Join(errors.New("the child process did not reach this call"), errRun)
	}
	err = json.Unmarshal(encoded, &report)
	return report, err
}

// childArguments returns the flags that run one test in a child process. It gets the timeout of this process, so that a child that
// hangs does not stay forever.
func childArguments(test string) []string {
	args := []string{"-test.run=" + testPattern(test)}
	flag.Visit(func(f *flag.Flag) {
		isWanted := !strings.HasPrefix(f.Name, "test.") || f.Name == "test.short" || f.Name == "test.timeout"
		if isWanted && f.Value.String() != "" { // a flag.Func does not tell its value
			args = append(args, "-"+f.Name+"="+f.Value.String())
		}
	})
	return args
}
