package overview

import (
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
)

func TestDowngrade(t *testing.T) {
	level := func(used int) *admin.Formats { return &admin.Formats{Used: used, Supported: 14} }
	held := &admin.Formats{Used: 6, Supported: 14, Hold: true}
	previous := &admin.Formats{Used: 7, Supported: 6} // a Store on release 0.13
	const possible = "downgrade: possible to Connect 0.13, "

	for _, test := range []struct {
		first, second *admin.Formats
		want          string
	}{
		{nil, level(0), ""},
		{previous, previous, ""},
		{previous, level(6), possible + "until all members are upgraded (see upgrade.hold)"},
		{level(6), level(0), possible + "unless a member without a report (2) has newer data"},
		{level(6), held, possible + "until connect upgrade finalize"},
		{nil, level(14), "downgrade: not possible below Connect 0.14, which the data needs"},
	} {
		rows := []Row{
			{ID: 1, member: true, Formats: test.first},
			{ID: 2, member: true, Formats: test.second},
			{ID: 3, Formats: level(14)},
		}
		if got := Downgrade(rows); got != test.want {
			t.Errorf("got %q, want %q", got, test.want)
		}
	}
}
