package leases

import (
	"testing"
	"time"

	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

func TestLeaseSurvivesAnOutageAndThenExpires(t *testing.T) {
	s := smtest.NewService(t, New, Register, Renew, Expire, statemachine.Grace(Expire, TTL))
	if _, err := Register.Call(t.Context(), s, "a"); err != nil {
		t.Fatal(err)
	}
	s.Outage(time.Hour)
	if exists, err := Renew.Call(t.Context(), s, "a"); !exists || err != nil {
		t.Errorf("after an outage, Renew returned %v, %v, want true", exists, err)
	}
	s.Advance(2 * TTL)
	if exists, err := Renew.Call(t.Context(), s, "a"); exists || err != nil {
		t.Errorf("after the lease, Renew returned %v, %v, want false", exists, err)
	}
}

func TestServiceWithGraceIsValid(t *testing.T) {
	service := server.Typed(New, Register, Renew, Expire, statemachine.Grace(Expire, TTL))
	if _, err := service.NewMachine(); err != nil {
		t.Error(err)
	}
}

func TestServiceWithChangedRulesIsValid(t *testing.T) {
	service := server.Typed(New, Register, Renew, Expire,
		statemachine.Atomic[*State]().Since(2),
		statemachine.Grace(Expire, 10*time.Second).Until(2),
		statemachine.Grace(Expire, 30*time.Second).Since(2),
	)
	if _, err := service.NewMachine(); err != nil {
		t.Error(err)
	}
}

func TestServiceWithoutOldVersionsIsValid(t *testing.T) {
	service := server.Typed(New, Register, Renew, Expire, statemachine.Oldest[*State](3))
	if _, err := service.NewMachine(); err != nil {
		t.Error(err)
	}
}
