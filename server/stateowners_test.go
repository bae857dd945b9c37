package server_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// pricedState points to a table that all groups may share.
type pricedState struct {
	Prices map[string]int
	Total  int
}

var (
	onlyState = pricedState{} // not on the heap
	buyItem   = statemachine.Write("buy", func(s *pricedState, _ statemachine.Meta, item string) (int, error) {
		s.Total += s.Prices[item]
		return s.Total, nil
	}).Key()
)

// emptyDatabases is a DatabaseMachine with only the methods that a start calls.
type emptyDatabases struct {
	server.DatabaseMachine
	set uint64
}

func (m *emptyDatabases) Databases() uint64       { return m.set }
func (m *emptyDatabases) SetDatabases(set uint64) { m.set = set }
func (m *emptyDatabases) IsEmpty(int) bool        { return true }
func (m *emptyDatabases) Swap(int, int)           {}

// copiedDatabases applies its commands to a copy of itself.
type copiedDatabases struct{ emptyDatabases }

func (copiedDatabases) Apply(statemachine.Meta, server.Command) (any, error) { return nil, nil }

func respGroupsOf(machine statemachine.StateMachine[server.Command, any]) server.Service {
	newMachine := func(uint64) (statemachine.StateMachine[server.Command, any], error) { return machine, nil }
	return server.RESPGroups(newMachine, server.Write("incr", 1))
}

func respDatabasesOf(machine server.DatabaseMachine) server.Service {
	return server.RESPDatabases(2, func(uint64) (server.DatabaseMachine, error) { return machine, nil }, server.Write("incr", 1))
}

func TestSecondGroupWithTheSameStateDoesNotStart(t *testing.T) {
	prices := map[string]int{"tea": 3}
	for name, test := range map[string]struct {
		service    server.Service
		isRejected bool
	}{
		"Typed":           {server.Typed(func() *pricedState { return &onlyState }, buyItem), true},
		"RESPGroups":      {respGroupsOf(new(counter)), true},
		"RESPDatabases":   {respDatabasesOf(new(emptyDatabases)), true},
		"shared constant": {server.Typed(func() *pricedState { return &pricedState{Prices: prices} }, buyItem), false},
		"size zero":       {respGroupsOf(new(answering[any])), false},
	} {
		t.Run(name, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				cfg := anyPort(t)
				cfg.Members[0].HTTP = "" // RESP services have none
				s := openWith(t, cfg, test.service, server.Options{})
				for _, err := range []error{s.CheckGroup(20), s.CreateGroup(t.Context(), 20)} {
					isRejected := err != nil && strings.Contains(err.Error(), "same state for group 20")
					if isRejected != test.isRejected || (err != nil && !isRejected) {
						t.Errorf("got %v, want a rejection: %v", err, test.isRejected)
					}
				}
			})
		})
	}
}

func TestShardedServerWithOneStateDoesNotStart(t *testing.T) {
	cfg := anyPort(t)
	cfg.Shards.Count, cfg.Members = 2, nil
	for id := range uint64(3) {
		addresses := porttest.Addresses(t, 3)
		cfg.Members = append(cfg.Members, config.Member{ID: id + 1, Peer: addresses[0], Client: addresses[1], Admin: addresses[2]})
	}

	s, err := server.Open(cfg, server.Typed(func() *pricedState { return &onlyState }, buyItem), nil)
	if err == nil {
		err = errors.Join(errors.New("the server has started"), s.Close())
	}
	if !strings.Contains(err.Error(), "same state") {
		t.Error(err)
	}
}

func TestRESPMachineThatChangesACopyIsRejected(t *testing.T) {
	machine := new(copiedDatabases)
	for _, service := range []server.Service{server.RESP(machine, server.Write("incr", 1)), respGroupsOf(machine), respDatabasesOf(machine)} {
		if _, err := service.NewMachine(); err == nil || !strings.Contains(err.Error(), "value receiver") {
			t.Errorf("got %v, want an error for the value receiver", err)
		}
	}
}
