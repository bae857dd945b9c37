package server_test

import (
	"errors"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

func numberIndex(key func(row int) any) *statemachine.IndexOf[*numberTable, int, int] {
	return statemachine.Index("number", func(s *numberTable) *statemachine.Table[int, int] { return &s.Rows },
		func(row int) statemachine.Key { return statemachine.NewKey(key(row)) })
}

func awaitServiceVersion(t *testing.T, cfg *config.Config, version int) {
	t.Helper()
	await(t, "the version is active", func() bool {
		time.Sleep(100 * time.Millisecond) // virtual
		return statusOf(t, cfg).Groups[0].ServiceVersion == version
	})
}

func TestActivationWaitsForIndexBuild(t *testing.T) {
	fulltest.Only(t)
	for _, isHeld := range []bool{false, true} {
		nettest.Virtual(t, func(t *testing.T) {
			cfg := anyPort(t)
			cfg.Upgrade.Hold = isHeld
			storeNumbers(t, cfg, 500)
			index := numberIndex(func(row int) any {
				if isHeld {
					time.Sleep(80 * time.Millisecond) // virtual, so that the first finalize times out
				}
				return row
			}).Since(2).Until(4)
			s := serveNumbers(t, cfg, index, statemachine.Upgrade(3, func(s *numberTable, _ statemachine.Meta) error {
				_, err := index.List(s, "")
				return err
			}))
			awaitReady(t, s)
			if isHeld {
				for _, want := range []string{"is building an index", ":4"} {
					if _, body := operate(t, cfg, "POST", "/v1/upgrade/finalize", "{}"); !strings.Contains(body, want) {
						t.Fatalf("finalize returned %s, want %q", body, want)
					}
				}
			}
			awaitServiceVersion(t, cfg, 4)
		})
	}
}

func TestNewClusterDoesNotWaitForIndexOfInitialRows(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		newState := func() *numberTable {
			s := new(numberTable)
			for i := range 200 {
				_ = s.Rows.Put(i, i) // it has no index yet
			}
			return s
		}
		cfg := anyPort(t)
		serve(t, cfg, func() server.Service {
			return server.Typed(newState, countFired, expireNumber, numberIndex(func(row int) any { return row }).Since(2),
				statemachine.Upgrade[*numberTable](3, nil))
		})
		awaitServiceVersion(t, cfg, 3)
	})
}

// This test is not parallel, because it measures the heap of the process.
func TestPausedBuildDoesNotDelayItsRemoval(t *testing.T) {
	fulltest.Only(t)
	nettest.Virtual(t, func(t *testing.T) {
		const keyBytes = 8 << 10
		cfg := anyPort(t)
		cfg.Limits.Memory = limitAboveHeap(2, 64<<20)
		key := func(int) any {
			time.Sleep(10 * time.Millisecond) // virtual, so that the node measures its heap during the build
			return strings.Repeat("x", keyBytes)
		}
		storeNumbers(t, cfg, int(cfg.Limits.Memory/keyBytes))
		cfg.Upgrade.Hold = true
		awaitReady(t, serveNumbers(t, cfg, numberIndex(key).Since(2).Until(3)))
		operate(t, cfg, "POST", "/v1/upgrade/finalize", "{}") // times out during the build
		awaitMemory(t, cfg, "the memory is full", func(m admin.Memory) bool {
			runtime.GC()
			return m.Full
		})
		if builds := statusOf(t, cfg).Indexes; len(builds) != 1 || !builds[0].IsBlocked {
			t.Errorf("got %+v, want a paused build", builds)
		}
		operate(t, cfg, "POST", "/v1/upgrade/finalize", "{}")
		awaitServiceVersion(t, cfg, 3)
	})
}

func TestDuplicatesBlockOnlyTheirIndex(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		cfg := anyPort(t)
		storeNumbers(t, cfg, 100)
		serveNumbers(t, cfg, numberIndex(func(row int) any { return row / 2 }).Unique().Since(2), statemachine.Upgrade[*numberTable](3, nil))
		awaitServiceVersion(t, cfg, 3)
		if !strings.Contains(metricsText(t, cfg, "/metrics"), "connect_index_builds_blocked 1") {
			t.Error("the metric does not count the build")
		}
	})
}

func TestEditedKeyFunctionIsReported(t *testing.T) {
	fulltest.Only(t)
	for _, storage := range []string{"memory", "disk"} {
		nettest.Virtual(t, func(t *testing.T) {
			cfg := anyPort(t)
			cfg.State.Storage = storage
			original, edited := func(row int) any { return row }, func(row int) any { return row % 290 }
			s := serveNumbers(t, cfg, numberIndex(original))
			awaitReady(t, s)
			_, err := fillNumbers.Call(t.Context(), s, 300)
			if err := errors.Join(err, s.Snapshot(t.Context())); err != nil {
				t.Fatal(err)
			}
			for i, step := range []struct {
				index      statemachine.On[*numberTable]
				isOutdated bool
			}{
				{numberIndex(edited), true},
				{numberIndex(func(row int) any { return 1 / row }), true}, // panics
				{numberIndex(original), false},
				{numberIndex(edited).Until(2), false},
			} {
				closeServer(t, s)
				s = serveNumbers(t, cfg, step.index)
				awaitReady(t, s)
				time.Sleep(time.Second) // virtual, for the activation
				status := statusOf(t, cfg)
				if (status.IndexMismatch != "") != step.isOutdated || status.Groups[0].Differs != status.IndexMismatch {
					t.Errorf("%s, step %d: mismatch %q, differs %q", storage, i, status.IndexMismatch, status.Groups[0].Differs)
				}
			}
		})
	}
}

func TestTemporaryErrorsHaveAHeader(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		fail := func(_ *numberTable, _ statemachine.Meta, code string) (bool, error) {
			return false, statemachine.NewError(code, "failed")
		}
		cfg := anyPort(t)
		cfg.Upgrade.Hold = true
		storeNumbers(t, cfg, 1)
		s := serveNumbers(t, cfg, statemachine.Write("fail", fail).Since(2), statemachine.Atomic[*numberTable]().Since(2),
			statemachine.Temporary[*numberTable](statemachine.NewError("TAKEN", "")).Since(2))
		awaitReady(t, s)
		u := newWebUser(t, s, nil)
		u.postKeyed("/fail", "key", `"FINAL"`).expect(503, "INACTIVE").expectHeader("Connect-Temporary", "true")
		operate(t, cfg, "POST", "/v1/upgrade/finalize", "{}")
		for code, want := range map[string]string{"TAKEN": "true", "INDEXING": "true", "FINAL": ""} {
			u.postKeyed("/fail", code, `"`+code+`"`).expect(409, code).expectHeader("Connect-Temporary", want)
		}
	})
}

// An idempotency key must not store a zero Error from an atomic write. Release 0.6 applied the retry of such a write, so a replay of its
// log must do the same.
func TestKeyDoesNotStoreZeroErrorOfAtomicWrite(t *testing.T) {
	fail := statemachine.Write("fail", func(*numberTable, statemachine.Meta, bool) (bool, error) { return false, new(statemachine.Error) })
	m, err := statemachine.NewMachine(func() *numberTable { return new(numberTable) }, fail, expireNumber, statemachine.Atomic[*numberTable]())
	request, encodeErr := fail.With(true)
	if err := errors.Join(err, encodeErr); err != nil {
		t.Fatal(err)
	}
	if _, err := m.Apply(statemachine.Meta{Index: 1, Version: 1}, request.Command); err != nil {
		t.Fatal(err)
	}
	if !m.(contract.Versioned).IsTemporary() {
		t.Error("an idempotency key would store the error")
	}
}
