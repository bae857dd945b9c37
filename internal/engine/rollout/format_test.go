package rollout_test

import (
	"testing"

	"github.com/connectraft/connect/internal/engine/rollout"
)

func TestGate(t *testing.T) {
	const previous, newest = rollout.PreviousFormat, rollout.NewestFormat
	for members, want := range map[rollout.Support]struct{ existing, new rollout.Format }{
		{}:                               {0, 0},
		{IsHeld: true}:                   {0, 0},
		{Common: previous}:               {previous, previous},
		{Common: previous, IsHeld: true}: {0, previous},
		{Common: newest}:                 {newest, newest},
		{Common: newest, IsHeld: true}:   {0, previous},
	} {
		var g rollout.Gate
		g.SetSupport(members)
		if got := g.Allowed(false); got != want.existing {
			t.Errorf("%+v: got %d, want %d", members, got, want.existing)
		}
		if got := g.Allowed(true); got != want.new {
			t.Errorf("%+v in a new group: got %d, want %d", members, got, want.new)
		}
	}
}
