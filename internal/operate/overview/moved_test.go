package overview_test

import (
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

func TestAdviceForChangedAdminAddress(t *testing.T) {
	for _, test := range []struct {
		name      string
		connected bool
		err       error
		want      string
	}{
		{"moved", true, errUnreachable, "connect member readdress HOST:PORT --admin 127.0.0.1:7201"},
		{"down", false, errUnreachable, "start it with its data directory"},
		{"frozen", true, overview.ErrTimeout, "kill it first"},
	} {
		responses := three()
		responses[0].Status.Peers = []admin.Peer{{ID: 2, Connected: true}, {ID: 3, Connected: test.connected}}
		responses[2].Status, responses[2].Err = nil, test.err
		advice := overview.Next(responses, overview.Rows(responses, 1), 1)
		if len(advice) != 1 || !strings.Contains(advice[0].Text, test.want) {
			t.Errorf("%s: got %+v, want %q", test.name, advice, test.want)
		}
	}
}

func TestAdviceHasAdminAddressWhenIntactMembersTimeOut(t *testing.T) {
	responses := three()
	loseLog(responses, 3)
	for i := range 2 {
		responses[i].Status, responses[i].Err = nil, overview.ErrTimeout
	}
	commands := 0
	for _, advice := range overview.Next(responses, overview.Rows(responses, 1), 1) {
		if advice.Command == "" {
			continue
		}
		commands++
		if !strings.Contains(advice.Command, "--admin 127.0.0.1:7201") {
			t.Errorf("%s: command = %q, want the admin address of member 1", advice.Situation, advice.Command)
		}
	}
	if commands == 0 {
		t.Error("no advice has a command")
	}
}
