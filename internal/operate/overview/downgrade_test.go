package overview

import (
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
)

func TestDowngrade(t *testing.T) {
	level := func(used int) *admin.Formats { return &admin.Formats{Used: used, Supported: 6} }
	held := &admin.Formats{Used: 4, Supported: 6, Hold: true, Limitations: []string{"sessions have no owner"}}
	for _, test := range []struct {
		first, second *admin.Formats
		want          string
	}{
		{nil, level(0), ""},
		{level(4), level(5), "downgrade: possible to Connect 0.5, until a request needs a newer format (see upgrade.hold)"},
		{level(4), level(4), "downgrade: possible, until a request needs a newer format (see upgrade.hold)"},
		{level(4), level(0), "downgrade: possible, unless a member without a report (2) has newer data"},
		{nil, level(6), "downgrade: not possible below Connect 0.6, which the data needs"},
		{level(5), &admin.Formats{Used: 4, Supported: 6, Hold: true}, "downgrade: possible to Connect 0.5, until connect upgrade finalize"},
		{held, held, "downgrade: possible to Connect 0.4, until a request needs a newer format " +
			"(upgrade.hold preserves only a downgrade to 0.5)\n" +
			"warning: until connect upgrade finalize, sessions have no owner"},
	} {
		rows := []Row{{ID: 1, member: true, Formats: test.first}, {ID: 2, member: true, Formats: test.second}, {ID: 3, Formats: level(6)}}
		if got := strings.Join(Downgrade(rows), "\n"); got != test.want {
			t.Errorf("got %q, want %q", got, test.want)
		}
	}
}
