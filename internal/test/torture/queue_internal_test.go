package torture

import (
	"fmt"
	"testing"

	"github.com/anishathalye/porcupine"
)

// The checker must not need exponentially many steps for a long queue.
// Each round has two pushes whose order is never observed. A final wrong length forces the checker to search all states.
func TestLongQueueIsCheckedInFewSteps(t *testing.T) {
	const rounds = 12
	var history []operation
	add := func(at int, k kind, args string, response any) {
		history = append(history, operation{Key: "q", Kind: k, Args: args, Value: fmt.Sprint(response), Outcome: applied,
			Call: int64(2 * at), Return: int64(2*at + 1)})
	}
	for i := range rounds {
		add(i, push, fmt.Sprint("v", i), i+1)
		add(rounds+i, push, fmt.Sprint("a", i), rounds+i+1)
		add(rounds+i, push, fmt.Sprint("b", i), rounds+i+1)
		add(rounds+i, take, "", fmt.Sprint("q:jobs v", i))
	}
	steps := 0
	queue := structure{step: func(state string, o operation) (string, string) {
		steps++
		return stepQueue(state, o)
	}}
	isLinearizable := func() bool { return porcupine.CheckOperations(queue.model(), checkable(mergeUnobservedJobs(history))) }
	if !isLinearizable() {
		t.Error("a valid history is rejected")
	}
	add(2*rounds, push, "last", 1)
	if isLinearizable() {
		t.Error("a wrong length is accepted")
	}
	if steps >= 1<<rounds {
		t.Errorf("the checker took %d steps, want fewer than 2^rounds", steps)
	}
}
