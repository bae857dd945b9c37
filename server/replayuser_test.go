package server_test

import (
	"strings"
	"testing"

	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

func TestReplayReadsAsAUser(t *testing.T) {
	onDirectory(t, func(d directory) {
		type args struct {
			User string `connect:"user"`
		}
		whoami := statemachine.Read("whoami", func(_ *rack, a args) (string, error) { return a.User, nil })
		service := racks[rack, putArgs](whoami)
		d.runs(service, putOne)
		var out strings.Builder
		if err := server.ReplayLog(&out, &out, service, d.cfg.Node.Data, 1, "0", "ann", []string{"whoami"}); out.String() != "\"ann\"\n" {
			t.Errorf("got %q, %v", &out, err)
		}
	})
}
