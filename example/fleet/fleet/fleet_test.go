package fleet_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/connectraft/connect/example/fleet/fleet"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

func drawSpec(r *rand.Rand) fleet.Spec {
	return fleet.Spec{Owner: fmt.Sprint("user", r.IntN(2)), Name: fmt.Sprint("job", r.IntN(12)), CPU: 1 + r.IntN(2),
		Pool: []string{"", "gpu"}[r.IntN(2)]}
}

func draw(r *rand.Rand) (statemachine.Request, error) {
	worker, paging := fmt.Sprint("w", r.IntN(3)), statemachine.Paging{Limit: 1 + r.IntN(3)}
	job, _ := smtest.Earlier(r, fleet.Submit)
	switch r.IntN(11) {
	case 0:
		return fleet.Register.With(fleet.RegisterArgs{Name: worker, Capacity: 6, Labels: map[string]string{"pool": drawSpec(r).Pool}})
	case 1:
		return fleet.Heartbeat.With(worker)
	case 2:
		return fleet.Submit.With(drawSpec(r))
	case 3:
		return fleet.Gang.With(fleet.GangArgs{Jobs: []fleet.Spec{drawSpec(r), drawSpec(r)}})
	case 4:
		return fleet.Finish.With(fleet.FinishArgs{ID: job.ID, Attempt: 1, OK: r.IntN(2) == 0})
	case 5:
		return fleet.Purge.With(job.ID)
	case 6:
		return fleet.ByOwner.With(fleet.OwnerArgs{Owner: job.Owner, Paging: paging})
	case 7:
		return fleet.ByStatus.With(fleet.StatusArgs{Status: fleet.Status(1 + r.IntN(4)), Paging: paging})
	case 8:
		return fleet.ByWorker.With(fleet.WorkerArgs{Worker: worker, Paging: paging})
	case 9:
		return fleet.Audit.With(statemachine.FeedArgs{Limit: 2})
	}
	return fleet.GetWorker.With(worker)
}

func usageMatchesJobs(s *fleet.State) error {
	used := map[string]int{}
	for _, j := range s.Jobs.All() {
		used[j.Worker] += j.CPU
	}
	for name, w := range s.Workers.All() {
		if w.Used != used[name] || w.Used > w.Capacity {
			return fmt.Errorf("worker %s uses %d of %d, but its jobs need %d", name, w.Used, w.Capacity, used[name])
		}
	}
	return nil
}

func TestState(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	smtest.Thorough(t)
	smtest.Declare(t, fleet.Declarations...)
	smtest.Invariant(t, usageMatchesJobs)
	smtest.Check(t, fleet.New, draw)
}

func TestHistory(t *testing.T) {
	smtest.History(t, server.Typed(fleet.New, fleet.Declarations...), draw)
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestGangStartsAllJobsOrNone(t *testing.T) {
	s := smtest.NewService(t, fleet.New, fleet.Declarations...)
	must(fleet.Register.Call(t.Context(), s, fleet.RegisterArgs{Name: "w", Capacity: 3}))
	first := fleet.Spec{Owner: "ann", Name: "a", CPU: 2}
	for want, second := range map[error]fleet.Spec{statemachine.ErrDuplicate: first, fleet.ErrNoCapacity: {Owner: "ann", Name: "b", CPU: 2}} {
		if _, err := fleet.Gang.Call(t.Context(), s, fleet.GangArgs{Jobs: []fleet.Spec{first, second}}); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	if j := must(fleet.Submit.Call(t.Context(), s, first)); j.ID != 1 || j.Status != fleet.Running {
		t.Errorf("job submitted after the failed gangs = %+v, want ID 1 and status Running", j)
	}
}

func TestLeasesSurviveAnOutage(t *testing.T) {
	s := smtest.NewService(t, fleet.New, fleet.Declarations...)
	for _, name := range []string{"healthy", "dead"} {
		must(fleet.Register.Call(t.Context(), s, fleet.RegisterArgs{Name: name, Capacity: 1}))
	}
	s.Outage(12 * time.Second)
	for range 4 {
		s.Advance(3 * time.Second)
		if _, err := fleet.Heartbeat.Call(t.Context(), s, "healthy"); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := fleet.GetWorker.Call(t.Context(), s, "dead"); !errors.Is(err, fleet.ErrNotFound) {
		t.Errorf("GetWorker(dead) = %v, want ErrNotFound", err)
	}
}
