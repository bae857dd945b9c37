package shop

import (
	"context"

	sm "github.com/connectraft/connect/statemachine"
)

var runningWorkflow *Workflow

func (w *Workflow) note(name string) { w.Counts[name]++ }

func (w *Workflow) chargeDirectly(_ context.Context, _ sm.Caller, _, name string) (int, error) {
	w.Counts[name]++                    // want function changes the state through w.Counts[name]
	runningWorkflow.Expiry.Delete(name) // want function changes the state through runningWorkflow.Expiry
	runningWorkflow.note(name)          // want function changes the state through runningWorkflow
	scratch := &Workflow{Counts: counts{}}
	scratch.note(name)
	runningWorkflow = nil
	return len(w.Counts), nil
}

var _ = Charge.Bind(runningWorkflow.chargeDirectly)
