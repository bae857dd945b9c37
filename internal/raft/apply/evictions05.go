package apply

import (
	"cmp"
	"slices"
)

// reservedShares is the divisor that turns a user's equal share of the key limit into the bytes that the user can always store.
const reservedShares = 8

// PlanEvictions05 is like PlanEvictions for a group that must not use rollout.Format06 yet. It follows the rule of release 0.5: each
// group has an equal share of the budget, and the victim is the user who takes the most memory.
func (s *State) PlanEvictions05(b Budget) *Evictions {
	var e Evictions
	e.planSessionVictim(s.sessions, s.sessions.memory, b.equalShare())
	e.planKeyVictim(s.keys, min(b.equalShare(), keyTableBytes))
	if e.keepSessions == 0 && e.keepFrom == 0 {
		return nil
	}
	return new(e)
}

func (e *Evictions) planKeyVictim(keys *keyTables, limit int64) {
	tables, total := keys.byDue.items, keys.recent.bytes+keys.old.bytes
	if total <= limit {
		return
	}
	victim := slices.MaxFunc(tables, func(a, b *keyTable) int {
		return cmp.Or(cmp.Compare(a.bytes(), b.bytes()), cmp.Compare(b.user, a.user))
	})
	share := limit / int64(len(tables))
	e.keyVictim, e.keepFrom = victim.user, victim.oldestWithin(max(victim.bytes()-(total-limit), share))

	allowance := max(2*limit-total, share/reservedShares) // see planRejections
	for _, t := range tables {
		if t.bytes() > allowance {
			e.limited = append(e.limited, t.user)
		}
	}
}
