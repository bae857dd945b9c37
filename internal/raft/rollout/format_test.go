package rollout

import "testing"

func TestGate(t *testing.T) {
	for members, want := range map[Support]Format{
		{}:                                     0,
		{IsHeld: true}:                         0,
		{Common: PreviousFormat}:               PreviousFormat,
		{Common: PreviousFormat, IsHeld: true}: PreviousFormat,
		{Common: NewestFormat}:                 NewestFormat,
		{Common: NewestFormat, IsHeld: true}:   PreviousFormat,
	} {
		var g Gate
		g.SetSupport(members)
		if got := g.Allowed(); got != want {
			t.Errorf("%+v: got %d, want %d", members, got, want)
		}
	}
}
