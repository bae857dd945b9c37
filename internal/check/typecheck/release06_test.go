package typecheck

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/state/typediff"
	"github.com/connectraft/connect/internal/state/value"
	sm "github.com/connectraft/connect/statemachine"
)

// goldenTypes describes a service with each kind of rule.
func goldenTypes(t *testing.T) *Types {
	type state struct {
		Leases  sm.Timers[string]
		Names   sm.Table[int, string]
		Indexes sm.Indexes
	}
	stateType, err := value.Of(reflect.TypeFor[state]())
	if err != nil {
		t.Fatal(err)
	}
	lease := sm.Timer("lease", func(s *state) *sm.Timers[string] { return &s.Leases }, func(*state, sm.Meta, string) {})
	names := func(s *state) *sm.Table[int, string] { return &s.Names }
	key := func(name string) sm.Key { return sm.NewKey(name) }
	return &Types{State: stateType.Layout(), Rules: typed.AllRules([]*typed.Declaration{
		sm.Atomic[*state]().Declaration(),
		sm.Grace(lease, 10*time.Second).Since(2).Declaration(),
		sm.Index("plain", names, key).Until(2).Declaration(),
		sm.Index("unique", names, key).Unique().Since(2).Declaration(),
		sm.Index("local", names, key).UniquePerShard().Since(2).Declaration(),
		sm.Temporary[*state](sm.NewError("LATER", "try later")).Declaration(),
	})}
}

// Commit 8c8170e7 wrote the golden file for goldenTypes. Never regenerate it. Logs and snapshots hold the same descriptions of
// rules, so a node with other descriptions would reject the data of an unchanged service.
func TestRelease06Types(t *testing.T) {
	record, err := Read("testdata/release-0.6")
	if err != nil || record == nil {
		t.Fatalf("got no record, error %v", err)
	}
	binary := goldenTypes(t)
	if len(record.Rules) != 2 || !slices.Equal(record.Rules, binary.Rules) {
		t.Errorf("the file has the rules %q, but the service declares %q", record.Rules, binary.Rules)
	}
	if differences := typediff.Compare(record.State, binary.State).Differences; len(differences) > 0 {
		t.Errorf("the type of the state has changed: %+v", differences)
	}
}
