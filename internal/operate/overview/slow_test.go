package overview_test

import (
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

func TestSlowMembers(t *testing.T) {
	for name, test := range map[string]struct {
		slow                    admin.Slow
		health, advice, command string
	}{
		"a follower": {slow: admin.Slow{Cause: "disk", Seconds: 0.40012, OthersSeconds: 0.0012},
			advice: "Member 1 is slow: WAL fsync takes 400.1ms, compared with 1.2ms on other members. Check its disk"},
		"a leader": {admin.Slow{Cause: "processor", Seconds: 0.04, OthersSeconds: 0.0001, Leads: true},
			"slow: CPU scheduling delay is 40ms, compared with 100µs on other members", "within a minute", "connect drain 1 --admin "},
		"a leader that keeps leadership": {admin.Slow{Cause: "disk", Seconds: 1, OthersSeconds: 0.001, Leads: true, Stays: true},
			"slow: WAL fsync takes 1s, compared with 1ms on other members", "undersized for the load", "connect drain 1 --admin "},
	} {
		responses := three()
		responses[0].Status.Slow = &test.slow
		c := overview.Of(responses, nil, "")
		if m := c.Members[0]; m.Error != test.health || m.Healthy != (test.health == "") || m.Healthy != (c.Verdict == "") {
			t.Errorf("%s: unexpected member error %q or verdict %q", name, m.Error, c.Verdict)
		}
		if !c.Serving || c.FailureTolerance != 1 {
			t.Errorf("%s: Serving = %v, FailureTolerance = %d, want true and 1", name, c.Serving, c.FailureTolerance)
		}
		if len(c.Advice) != 1 {
			t.Fatalf("%s: advice = %+v, want one item", name, c.Advice)
		}
		if a := c.Advice[0]; !strings.Contains(a.Text, test.advice) || !strings.HasPrefix(a.Command, test.command) ||
			(a.Command == "") != (test.command == "") {
			t.Errorf("%s: unexpected advice %+v", name, a)
		}
	}
}
