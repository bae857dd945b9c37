package smtest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/connectraft/connect/internal/check/vet"
	"github.com/connectraft/connect/internal/system/private"
)

// Vet statically analyzes every package of the module or workspace, as connect vet --strict does. It fails the
// test for each finding: a command that uses a clock, a random source, a file or other input outside its state; a lost
// or partial update; an unsafe use of bbolt; or an incorrect call in client code. To suppress a finding, end its line
// with the comment //connect:allow REASON. Advice is only a warning, except with [Pedantic] or CONNECT_ADVICE=fail.
// A possible dependence on the order of a Go map is always a warning.
//
// It skips the test if there is no go command or no source.
//
// Values that are used only in logs and metrics are allowed. Vet misses a partial write that has a defer, or whose check and
// change are in different blocks. It cannot see panics, snapshot bugs, unbounded growth, ambiguous dynamic calls, cgo, the files
// of other platforms, or most code in other modules.
func Vet(t testing.TB) {
	t.Helper()
	if os.Getenv(processVariable) != "" { // the parent process reports the findings
		return
	}
	findings, err := vet.CheckStrict(t.Context(), ".", "work") // the go command's name for all packages of the main modules
	if errors.Is(err, vet.ErrNoSource) {
		t.Skipf("smtest.Vet: %v", err)
	}
	if err != nil {
		t.Fatalf("smtest.Vet: %v", err)
	}
	for _, f := range findings {
		if f.IsWarning() && (f.IsUncertain || !optionsOf(t).isPedantic) {
			logWarning(t, "warning: "+f.String())
		} else {
			t.Errorf("\n%s", f)
		}
	}
	if len(findings) > 0 {
		t.Log(vet.Hint)
	}
}

// sources caches a *vet.Source for each list of directories.
var sources sync.Map

// source returns the code of the test's package, and of the packages of the writes that are known so far.
func (s *subject) source() *vet.Source {
	dirs := []string{startDir}
	for _, f := range append(s.writes(), s.newState) {
		if file := locate(f).File; filepath.IsAbs(file) && !slices.Contains(dirs, filepath.Dir(file)) {
			dirs = append(dirs, filepath.Dir(file))
		}
	}
	key := strings.Join(dirs, "\n")
	source, ok := sources.Load(key)
	if !ok {
		source = vet.LoadSource(dirs...)
		sources.Store(key, source)
	}
	return source.(*vet.Source)
}

// suspects returns the lines that may make the functions nondeterministic.
func (s *subject) suspects(functions ...any) []vet.Suspect {
	var located []vet.Func
	for _, f := range functions {
		located = append(located, locate(f))
	}
	return s.source().Suspects(located...)
}

// testedSource reads the source of the running test, once for all tests.
var testedSource = sync.OnceValues(func() (*vet.Source, error) { return vet.LoadTested(context.Background(), startDir) })

// checkBolt applies the rules of [Vet] for bbolt to the commands of the seed, also to those that test files declare. Random
// commands rarely produce the page layout that makes an unsafe call fail.
func (c *check) checkBolt() error {
	var report strings.Builder
	seen := map[string]bool{}
	for _, r := range c.requests {
		d := private.Of(r).Declaration()
		if d == nil || seen[d.Name] || reflect.TypeOf(d.Func).In(0).String() != "*bbolt.Tx" {
			continue
		}
		seen[d.Name] = true
		source, err := testedSource()
		if err != nil {
			c.warn("the commands were not checked for unsafe uses of bbolt: %v", err)
			return nil
		}
		findings, err := source.CheckBolt(vet.Command{Name: d.Name, IsRead: d.IsRead, IsVolatile: d.IsVolatile, Func: locate(d.Func)})
		if err != nil {
			return err
		}
		for _, f := range findings {
			fmt.Fprintln(&report, f)
		}
	}
	if report.Len() == 0 {
		return nil
	}
	return fmt.Errorf("commands depend on when a node commits its bbolt transaction, but nodes commit at different times:\n%s%s",
		&report, vet.Hint)
}
