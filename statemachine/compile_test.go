package statemachine_test

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// Generic code is compiled again after each edit of a service, in every package that uses the service. If this test fails, move code
// out of the methods of generic types.
func TestSmallServiceCompilesFewFunctions(t *testing.T) {
	const functionsMax = 1100
	run := func(args ...string) string {
		command := exec.CommandContext(t.Context(), "go", args...)
		command.Stderr = os.Stderr
		out, err := command.Output()
		if err != nil {
			t.Fatalf("%v: %v", command, err)
		}
		return strings.TrimSpace(string(out))
	}
	archive := run("list", "-export", "-f", "{{.Export}}", "../example/bank/bank")
	if count := strings.Count(run("tool", "nm", archive), " T "); count == 0 || count > functionsMax {
		t.Errorf("the bank service compiles %d functions, want 1 to %d; list them with go tool nm %s", count, functionsMax, archive)
	}
}
