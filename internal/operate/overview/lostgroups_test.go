package overview_test

import (
	"testing"

	"github.com/connectraft/connect/internal/operate/overview"
)

func TestGroupWithoutAMember(t *testing.T) {
	for _, test := range []struct {
		name     string
		unjoined [3][]uint64
		down     []int
		want     string // the suggested command
	}{
		{"no member has two groups", [3][]uint64{{5, 20, 21}, {20, 21}, {5, 20, 21}}, nil, "connect group remove 20 21 --admin 127.0.0.1:7201"},
		{"one member has the group", [3][]uint64{{20}, {20}, nil}, nil, ""},
		{"a member that is down may have the group", [3][]uint64{{20}, {20}, {20}}, []int{3}, ""},
	} {
		responses := three()
		for i, groups := range test.unjoined {
			responses[i].Status.Unjoined = groups
		}
		setDown(responses, test.down...)

		rows, got := overview.Rows(responses, 1), ""
		for _, a := range overview.Next(responses, rows, 1) {
			if a.Situation == overview.GroupLost {
				got += a.Command
			}
		}
		if got != test.want {
			t.Errorf("%s: command = %q, want %q", test.name, got, test.want)
		}
		isHealthy := overview.Verdict(overview.IgnoreDegraded(rows)) == nil
		if want := test.want == "" && test.down == nil; isHealthy != want {
			t.Errorf("%s: healthy = %v, want %v", test.name, isHealthy, want)
		}
	}
}
