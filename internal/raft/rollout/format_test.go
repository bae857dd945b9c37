package rollout

import "testing"

func TestGate(t *testing.T) {
	for members, want := range map[Support]bool{
		{}:                               false,
		{Common: Format06}:               false,
		{Common: Format14}:               true,
		{Common: Format14, IsHeld: true}: false,
	} {
		var g Gate
		g.SetSupport(members)
		if got := g.Allows(Format14); got != want {
			t.Errorf("%+v: got %v, want %v", members, got, want)
		}
	}
}
