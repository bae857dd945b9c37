package smtest_test

import (
	crand "crypto/rand"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

var (
	// stamp is correct, but its source looks suspicious enough to trigger the child process check.
	stamp = statemachine.Write("stamp", func(d *desk, m meta, a order) (bool, error) {
		defer func(start time.Time) { _, _ = fmt.Fprint(io.Discard, time.Since(start)) }(time.Now())
		d.Holds.Set(a.Key, hold{a.Who, time.Unix(m.Time.Unix(), 0).UTC()})
		return true, nil
	})
	countUp = statemachine.Write("count", func(d *desk, _ meta, a order) (bool, error) { d.Counts[a.Key]++; return true, nil })
	testKey = crand.Text()
)

func TestRandomTestFixtureOnlyWarns(t *testing.T) {
	t.Setenv("CONNECT_SEED", "1")
	r := &recorder{TB: t}
	smtest.Check(r, func() *desk { return &desk{Last: testKey} }, drawOrders(stamp))
	wantFailure(t, r)
	if !strings.Contains(r.log, "If the test causes this difference") {
		t.Errorf("the log lacks the warning:\n%s", r.log)
	}
}

// userVariable names the file in which TestUserProcess records each of its runs.
const userVariable = "SMTEST_USER_RUNS"

// TestUserProcess holds the tests that runUserProcess runs in a subprocess.
func TestUserProcess(t *testing.T) {
	if os.Getenv(userVariable) == "" {
		return
	}
	t.Setenv("CONNECT_SEED", "1")
	runs, _ := os.ReadFile(os.Getenv(userVariable))
	if err := os.WriteFile(os.Getenv(userVariable), append(runs, '.'), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Run("plain", func(t *testing.T) { smtest.Check(t, newDesk, drawOrders(countUp)) })
	t.Run("stamp", func(t *testing.T) { smtest.Check(t, newDesk, drawOrders(stamp)) })
	t.Run("locked", func(t *testing.T) {
		if len(runs) > 0 {
			time.Sleep(time.Hour) // simulates waiting for a lock that the parent process holds
		}
		smtest.Check(t, newDesk, drawOrders(stamp))
		smtest.Check(t, newDesk, drawOrders(stamp))
	})
	t.Run("endless", func(t *testing.T) {
		smtest.Check(t, newDesk, drawOrders(statemachine.Write("do", func(d *desk, _ meta, a order) (bool, error) {
			for n := a.Count; n != 0; n-- {
				if d.Counts[a.Key]++; n < 0 {
					time.Sleep(time.Second) // avoids a busy loop
				}
			}
			return true, nil
		})))
	})
	t.Run("endless-receive", func(t *testing.T) {
		smtest.Check(t, newDesk, drawOrders(statemachine.Write("do", func(d *desk, _ meta, a order) (bool, error) {
			if a.Count < 0 {
				<-make(chan int)
			}
			d.Counts[a.Key]++
			return true, nil
		})))
	})
	t.Run("endless-lock", func(t *testing.T) {
		smtest.Check(t, newDesk, drawOrders(statemachine.Write("do", func(d *desk, _ meta, a order) (bool, error) {
			var mu sync.Mutex
			for range 1 - min(a.Count, 0) {
				mu.Lock()
			}
			d.Counts[a.Key]++
			return true, nil
		})))
	})
	for name, read := range racingReads {
		t.Run(name, func(t *testing.T) {
			look := statemachine.Read("look", func(d *desk, _ order) (bool, error) { read(d); return true, nil })
			smtest.Check(t, newDesk, func(r *rand.Rand) (statemachine.Request, error) {
				return []smtest.Draw{drawOrders(countUp), drawOrders(look)}[r.IntN(2)](r)
			})
		})
	}
}

var lookups int

// racingReads leave the state as it was, so only the race detector can find them.
var racingReads = map[string]func(*desk){
	"race-counter": func(*desk) { lookups++ },
	"race-field":   func(d *desk) { d.Share = math.Abs(d.Share) },
	"race-slice":   func(d *desk) { d.List = slices.Clip(d.List) },
}

func TestRacingReads(t *testing.T) {
	if info, _ := debug.ReadBuildInfo(); !slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		t.Skip("needs the race detector")
	}
	t.Parallel()
	for name := range racingReads {
		if output, _ := runUserProcess(t, ".", name); !strings.Contains(output, "DATA RACE") {
			t.Errorf("%s: no race was reported:\n%s", name, output)
		}
	}
}

// runUserProcess runs a subtest of TestUserProcess in dir, and returns its output and the number of times it started.
func runUserProcess(t *testing.T, dir, subtest string) (output string, runs int) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "runs")
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	c := exec.CommandContext(t.Context(), program, "-test.v", "-test.run=^TestUserProcess$/^"+subtest+"$")
	c.Dir, c.Env = dir, append(os.Environ(), userVariable+"="+file)
	if subtest == "locked" || strings.HasPrefix(subtest, "endless") {
		c.Env = append(c.Env, smtest.ShortTimeoutsVariable+"=1")
	}
	text, _ := c.CombinedOutput() // callers check the output
	marks, _ := os.ReadFile(file)
	return string(text), len(marks)
}

// Each count includes the parent, and the child of the restart check.
func TestChildProcessRunsOnlyWhenNeeded(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	withMain := t.TempDir()
	if err := os.WriteFile(filepath.Join(withMain, "main_test.go"), []byte("package p\nfunc TestMain(m *testing.M) {}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		dir, subtest string
		runs         int
	}{{".", "plain", 2}, {".", "stamp", 3}, {withMain, "stamp", 2}} {
		if output, runs := runUserProcess(t, c.dir, c.subtest); runs != c.runs || !strings.Contains(output, "--- PASS: TestUserProcess/") {
			t.Errorf("%s in %s ran %d times, want %d:\n%s", c.subtest, c.dir, runs, c.runs, output)
		}
	}
}

func TestBlockedChildProcessIsKilled(t *testing.T) {
	t.Parallel()
	output, _ := runUserProcess(t, ".", "locked")
	for _, want := range []string{"--- PASS: TestUserProcess/locked", "call smtest.OneProcess(t)", "an earlier child process did not exit"} {
		if !strings.Contains(output, want) {
			t.Errorf("the output lacks %q:\n%s", want, output)
		}
	}
}

func TestWriteThatNeverReturns(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	for _, name := range []string{"endless", "endless-receive", "endless-lock"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			output, _ := runUserProcess(t, ".", name)
			for _, want := range []string{"--- FAIL: TestUserProcess/" + name, "a replica timed out", `"count":-1`, "(process_test.go:"} {
				if !strings.Contains(output, want) {
					t.Errorf("the output lacks %q:\n%s", want, output)
				}
			}
		})
	}
}
