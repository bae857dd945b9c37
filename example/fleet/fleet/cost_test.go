package fleet_test

import (
	"fmt"
	"testing"

	"github.com/connectraft/connect/example/fleet/fleet"
	"github.com/connectraft/connect/statemachine/smtest"
)

func TestRejectingAGangStopsAtTheFirstInvalidJob(t *testing.T) {
	gang := fleet.GangArgs{Jobs: make([]fleet.Spec, 1000)}
	if count := testing.AllocsPerRun(1, func() { _ = gang.Validate().Error() }); count > 500 {
		t.Errorf("Validate of 1,000 jobs: %v allocations, want at most 500", count)
	}
}

func TestSubmitDoesNotCopyTheWorkers(t *testing.T) {
	s := smtest.NewService(t, fleet.New, fleet.Declarations...)
	for i := range 1000 {
		must(fleet.Register.Call(t.Context(), s, fleet.RegisterArgs{Name: fmt.Sprint(i), Capacity: 1, Labels: map[string]string{"pool": "gpu"}}))
	}
	spec := fleet.Spec{Owner: "ann", CPU: 1}
	count := testing.AllocsPerRun(5, func() {
		spec.Name += "x"
		must(fleet.Submit.Call(t.Context(), s, spec))
	})
	if count > 500 {
		t.Errorf("Submit with 1,000 workers: %v allocations, want at most 500", count)
	}
}
