package overview_test

import (
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/overview"
)

func TestIgnoreFullMemoryHidesNoOtherProblem(t *testing.T) {
	responses := three()
	responses[1].Status.Memory.Full = true
	verdict := func() error { return overview.Verdict(overview.Rows(overview.IgnoreFullMemory(responses), 1)) }
	if err := verdict(); err != nil {
		t.Errorf("full memory: %v, want no error", err)
	}
	if overview.Verdict(overview.Rows(responses, 1)) == nil {
		t.Error("the original responses were modified")
	}

	responses[1].Status.Differing = []uint64{7}
	if verdict() == nil {
		t.Error("a member that is full and has diverged is healthy")
	}
}

func TestReadOnlyTokenIsOmittedFromChanges(t *testing.T) {
	flags := overview.ConnectionFlags{TokenFile: "node.token", ReadOnly: true}
	for command, want := range map[string]bool{
		"connect status --wait":                    true,
		"connect recover --apply":                  true,
		"connect member add host:1 --admin host:2": false,
		"connect snapshot 1":                       false,
	} {
		if got := flags.Complete(command); strings.Contains(got, "node.token") != want {
			t.Errorf("%s: want token = %v", got, want)
		}
	}
}

// No single command can recover from directories on several machines.
func TestRecoveryCommandHasNoPlaceholder(t *testing.T) {
	responses := three()
	loseLog(responses, 1, 2, 3)
	responses[2].Member.Admin = "127.0.0.2:7203"
	next := overview.Next(responses, overview.Rows(responses, 1), 1)
	if len(next) != 1 || next[0].Situation != overview.LogsLost || next[0].Command != "" {
		t.Errorf("advice = %+v, want logs-lost without a command", next)
	}
}
