package smtest

import (
	"slices"
	"strings"
	"sync"
	"testing"
)

// Exempt names commands that need not be applied in this test and its subtests: draw may never yield them, and they may always be
// rejected. The tests also stop judging what these commands do, such as changing the state before they return an error, and do not
// try them with other arguments than those drawn. Copies of the state must still agree on them.
func Exempt(t testing.TB, commands ...string) {
	configure(t, func(o *options) { o.exempt = append(o.exempt, commands...) })
}

// RealClock turns off the virtual clock of [Check], [CheckMachine] and [CheckDurable] in this test and its subtests. They may
// then miss a command that calls time.Now. Use it if a test crashes with "from outside bubble".
func RealClock(t testing.TB) { configure(t, func(o *options) { o.hasRealClock = true }) }

// OneProcess keeps [Check], [CheckMachine] and [Simulate] from running this test again in a child process. Use it if the test does
// something that must not happen twice.
func OneProcess(t testing.TB) { configure(t, func(o *options) { o.hasOneProcess = true }) }

// options are the settings of one test.
type options struct {
	exempt        []string
	hasRealClock  bool
	hasOneProcess bool
	calls         int // of Check, CheckMachine and Simulate so far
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
		configured.tests[name] = new(options)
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
	for name, o := range configured.tests {
		if strings.HasPrefix(t.Name()+"/", name+"/") {
			all.exempt = append(all.exempt, o.exempt...)
			all.hasRealClock = all.hasRealClock || o.hasRealClock
			all.hasOneProcess = all.hasOneProcess || o.hasOneProcess
		}
	}
	return all
}

func (o options) exempts(command string) bool { return slices.Contains(o.exempt, command) }
