package smtest

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/connectraft/connect/internal/state/typed"
)

// Exempt relaxes the checks for the named commands in this test and its subtests. The test no longer fails if these
// commands are never generated or are always rejected. Their effects are not checked for likely mistakes, such as
// modifying the state before returning an error, and their arguments are not mutated. Their responses may differ
// between a shard and an unsharded state. The commands must still be deterministic.
func Exempt(t testing.TB, commands ...string) {
	configure(t, func(o *options) { o.exempt = append(o.exempt, commands...) })
}

// RealClock turns off the virtual clock of [Check], [CheckMachine] and [CheckDurable] in this test and its subtests. They may
// then miss a command that calls time.Now. Use it if a test crashes with "from outside bubble".
func RealClock(t testing.TB) { configure(t, func(o *options) { o.hasRealClock = true }) }

// OneProcess prevents [Check], [CheckMachine] and [Simulate] from running this test again in a child process. Use it if
// the test does something that must not happen twice.
func OneProcess(t testing.TB) { configure(t, func(o *options) { o.hasOneProcess = true }) }

// Thorough makes [Check] fail, instead of warn, if a write panics or violates an [Invariant] after unusual commands that any client can
// send: repeated ones, and those with zero, negative, nil or unknown values anywhere in their arguments. It applies to this test and
// its subtests.
func Thorough(t testing.TB) { configure(t, func(o *options) { o.isThorough = true }) }

// Pedantic enables [Thorough] in this test and its subtests. It also makes [Check] fail, instead of warn, if a zero, large
// or unusual value stops a state that has its own Snapshot method, or does not survive Restore. The same applies to misused
// tables, to IDs taken from Meta, to the probes with shared indexes, short reads and uncommitted changes, and to the advice of [Vet].
// The warnings of Vet about map order remain warnings. Later releases may add findings.
func Pedantic(t testing.TB) {
	configure(t, func(o *options) { o.isThorough, o.isPedantic = true, true })
}

// options are the settings of one test.
type options struct {
	exempt        []string
	hasRealClock  bool
	hasOneProcess bool
	isThorough    bool
	isPedantic    bool
	invariants    []func(state any) error
	declared      []*typed.Declaration
	results       map[string]resultFunc // by effect name
	calls         int                   // of Check, CheckMachine, Simulate and CheckDurable so far
	durableCalls  int                   // of CheckDurable alone
}

// configured holds the options of the running tests, by name.
var configured struct {
	sync.Mutex
	tests map[string]*options
}

func configure(t testing.TB, change func(*options)) {
	configured.Lock()
	defer configured.Unlock()
	name := t.Name()
	if configured.tests[name] == nil {
		if configured.tests == nil {
			configured.tests = map[string]*options{}
		}
		configured.tests[name] = &options{results: map[string]resultFunc{}}
		t.Cleanup(func() {
			configured.Lock()
			defer configured.Unlock()
			delete(configured.tests, name)
		})
	}
	change(configured.tests[name])
}

// optionsOf returns the options of a test, together with those of its parents.
func optionsOf(t testing.TB) (all options) {
	configured.Lock()
	defer configured.Unlock()
	all.results = map[string]resultFunc{}
	for _, name := range slices.Sorted(maps.Keys(configured.tests)) { // a subtest overrides its parents
		if o := configured.tests[name]; strings.HasPrefix(t.Name()+"/", name+"/") {
			all.exempt = append(all.exempt, o.exempt...)
			all.declared = append(all.declared, o.declared...)
			maps.Copy(all.results, o.results)
			all.hasRealClock = all.hasRealClock || o.hasRealClock
			all.hasOneProcess = all.hasOneProcess || o.hasOneProcess
			all.isThorough = all.isThorough || o.isThorough
			all.isPedantic = all.isPedantic || o.isPedantic
			all.invariants = append(all.invariants, o.invariants...)
		}
	}
	return all
}

func (o options) exempts(command string) bool { return slices.Contains(o.exempt, command) }
