package smtest_test

import (
	"bytes"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine/smtest"
)

func TestFaults(t *testing.T) {
	fulltest.Only(t)
	smtest.Exempt(t, "holder")
	smtest.Simulate(t, seatsService(), drawSeats)
}

// mistakeVariable selects the bug in the subprocess that TestSimulate starts.
const mistakeVariable = "SMTEST_MISTAKE"

func TestMistake(t *testing.T) {
	mistake := os.Getenv(mistakeVariable)
	if mistake == "" {
		return // it runs only as a subprocess of TestSimulate
	}
	if mistake == "clock in a read" {
		read := overdue(time.Hour)
		smtest.Simulate(t, server.Typed(newLoans, lend, read), drawFrom(lend, read))
		return
	}
	if mistake == "never drawn" {
		smtest.Simulate(t, seatsService(), drawSeats)
		return
	}
	smtest.Simulate(t, server.Typed(newQueue(mistake), put, take, has), drawQueue)
}

// TestSimulate runs TestMistake in a subprocess for each bug, and expects it to fail.
func TestSimulate(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	const seed = "CONNECT_SEED="
	for mistake, want := range map[string]string{"clock": seed, "map": seed, "snapshot": seed, "clock in a read": seed,
		"never drawn": "Draw function never generates it"} {
		command := exec.Command(os.Args[0], "-test.run", "^TestMistake$")
		command.Env = append(os.Environ(), mistakeVariable+"="+mistake)
		out, err := command.CombinedOutput()
		if err == nil || !bytes.Contains(out, []byte(want)) {
			t.Errorf("%s: %v\n%s", mistake, err, out)
		}
		t.Logf("%s: %.600s", mistake, out)
	}
}
