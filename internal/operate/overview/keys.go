package overview

import "fmt"

// KeysFull means that recent idempotency keys fill their memory budget.
const KeysFull Situation = "keys-full"

// keysAdvice reports members that reject keyed writes. They are only degraded, because they serve
// all other requests, and the remedy is a rolling restart.
func keysAdvice(rows []Row) (list []Advice) {
	for _, r := range rows {
		if r.status.KeysFull {
			list = append(list, Advice{Situation: KeysFull, Member: r.ID, Text: fmt.Sprintf(
				"Member %d has rejected writes with KEYLIMIT in the last two minutes, because recent "+
					"idempotency keys and their responses fill their budget. Return smaller responses, or "+
					"raise limits.memory, of which keys get a tenth, and restart the nodes one at a time.", r.ID)})
		}
	}
	return list
}
