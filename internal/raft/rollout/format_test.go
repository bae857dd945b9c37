package rollout

import "testing"

func TestGate(t *testing.T) {
	held := Support{Common: Format06, IsHeld: true}
	for name, test := range map[string]struct {
		members      Support
		used, needed Format
		isNew        bool
		want         error
	}{
		"no announcements":            {needed: Format05, want: ErrUnsupported},
		"an older member":             {members: Support{Common: Format05}, needed: Format06, isNew: true, want: ErrUnsupported},
		"no hold":                     {members: Support{Common: Format06}, needed: Format06},
		"hold":                        {members: held, needed: Format06, want: ErrHeld},
		"hold on level 5":             {members: held, needed: Format05},
		"hold with a member of 0.4":   {members: Support{Common: Format04, IsHeld: true}, needed: Format05, want: ErrUnsupported},
		"hold on a level in use":      {members: held, used: Format06, needed: Format06},
		"hold above the level in use": {members: held, used: Format05, needed: Format06, want: ErrHeld},
		"hold in a new cluster":       {members: held, needed: Format06, isNew: true},
	} {
		var g Gate
		g.SetSupport(test.members)
		g.Used.Record(test.used)
		g.Used.Record(Format04) // must not lower the level
		g.IsNewCluster.Store(test.isNew)
		if got := g.Check(test.needed); got != test.want {
			t.Errorf("%s: got %v, want %v", name, got, test.want)
		}
	}
}
