package server_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// These tests cover rollouts of states with enums, and of rows that gain fields. They run in virtual time.

// postage is a number with marshal methods.
type postage int64

func (p postage) MarshalText() ([]byte, error) { return fmt.Appendf(nil, "%d cents", int64(p)), nil }

func (p *postage) UnmarshalText(text []byte) error {
	_, err := fmt.Sscanf(string(text), "%d cents", (*int64)(p))
	return err
}

type (
	letter[N statusNames] struct {
		Status  parcelStatus[N]
		Postage postage
	}
	trackedLetter struct {
		Status  parcelStatus[secondNames]
		Postage postage
		Stops   []string
	}
	postOffice[L any] struct{ Letters statemachine.Map[postage, L] }
)

// letterService returns a service that adds count letters for the seat "1", and otherwise one. No response shows them.
func letterService[L any](count int, each L) func() server.Service {
	return booking(func(s *postOffice[L], seat string) {
		for s.Letters.Set(postage(s.Letters.Len()), each); seat == "1" && s.Letters.Len() < count; {
			s.Letters.Set(postage(s.Letters.Len()), each)
		}
	})
}

// Each new release inserts a constant, and may append a field. It is reported if and only if it also changes the postage.
func TestRolloutComparesEnumsAndLongerRows(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		count                              int
		onDisk                             []uint64
		appendsField, isBusy, isRolledBack bool
	}{
		"small":                        {count: 3},
		"small, under writes":          {count: 3, isBusy: true},
		"large":                        {count: 20_000},
		"on disk":                      {count: 3, onDisk: []uint64{1, 2, 3}},
		"one member on disk":           {count: 3000, onDisk: []uint64{3}},
		"field":                        {count: 3, appendsField: true},
		"field, large":                 {count: 20_000, appendsField: true},
		"field, on disk, under writes": {count: 3000, appendsField: true, onDisk: []uint64{1, 2, 3}, isBusy: true},
		"field, rollback":              {count: 3, appendsField: true, isRolledBack: true},
	} {
		for _, cents := range []postage{3, 5} {
			t.Run(fmt.Sprintf("%s/%d cents", name, cents), func(t *testing.T) {
				if name != "small" && name != "field" {
					fulltest.Only(t)
				}
				t.Parallel()

				before := letterService(test.count, letter[firstNames]{sentStatus[firstNames](), 3})
				after := letterService(test.count, letter[secondNames]{sentStatus[secondNames](), cents})
				if test.appendsField {
					after = letterService(test.count, trackedLetter{sentStatus[secondNames](), cents, []string{"depot"}})
				}
				if test.isRolledBack {
					before, after = letterService(test.count, trackedLetter{sentStatus[secondNames](), cents, nil}), before
				}

				nettest.Virtual(t, func(t *testing.T) {
					nettest.Network(t).PeerLatency = 50 * time.Millisecond
					c := newConfiguredCluster(t, func(cfg *config.Config) {
						if slices.Contains(test.onDisk, cfg.Node.ID) {
							cfg.State.Storage = "disk"
						}
					}, before)
					c.book(1, 1, time.Second)
					if _, err := c.servers[2].Node().Group(1).Snapshot(t.Context()); err != nil {
						t.Fatal(err)
					}
					if test.isBusy {
						defer c.keepBooking()()
					}

					c.restart(2, after)
					c.book(2, 2, 0)
					waited := c.awaitFirstComparison(2)
					reports := c.servers[2].Node().Group(1).Divergences()
					if (len(reports) > 0) != (cents != 3) || waited > 18*time.Second {
						t.Errorf("after a wait of %v, the reports are %v", waited, reports)
					}

					if cents == 3 {
						time.Sleep(15 * time.Second)
						c.expectDiverged()
					} else {
						c.awaitDiverged(30*time.Second, "the state (letters)")
					}
				})
			})
		}
	}
}

// A response may differ while the states are equal, even if their enums have other numbers.
func TestNewConstantAndCorrectedResponseAreNotReported(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := newMixedCluster(t, confirming[firstNames]("shiped"))
		c.book(1, 3, time.Second)
		c.restart(2, confirming[secondNames]("shipped"))
		c.book(4, 5, 6*time.Second)
		c.expectDiverged()
	})
}

func confirming[N statusNames](response string) func() server.Service {
	return func() server.Service {
		return server.Typed(func() *postOffice[letter[N]] { return new(postOffice[letter[N]]) },
			statemachine.Write("book", func(s *postOffice[letter[N]], _ statemachine.Meta, _ string) (string, error) {
				s.Letters.Set(postage(s.Letters.Len()), letter[N]{Status: sentStatus[N]()})
				return response, nil
			}))
	}
}
