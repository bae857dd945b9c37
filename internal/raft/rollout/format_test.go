package rollout

import "testing"

func TestGate(t *testing.T) {
	held := Support{Common: Format14, IsHeld: true}
	for name, test := range map[string]struct {
		members Support
		used    Format
		want    bool
	}{
		"no handshakes":                     {},
		"an older member":                   {members: Support{Common: Format06}},
		"an older member of a second group": {members: Support{Common: Format06}, used: Format14},
		"no hold":                           {members: Support{Common: Format14}, want: true},
		"hold":                              {members: held},
		"hold on a level in use":            {members: held, used: Format14, want: true},
	} {
		var g Gate
		g.SetSupport(test.members)
		g.Used.Record(test.used)
		g.Used.Record(Format06) // must not lower the level
		if got := g.Allows(Format14); got != test.want {
			t.Errorf("%s: got %v, want %v", name, got, test.want)
		}
	}
}
