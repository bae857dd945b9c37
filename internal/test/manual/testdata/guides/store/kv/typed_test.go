package kv_test

import (
	"testing"

	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"

	"store/kv"
)

func TestTypedServiceIsValid(t *testing.T) {
	apply, query := statemachine.Methods(kv.New)
	service := server.Typed(kv.New, apply.Requires("admin"), query, kv.Count)
	if _, err := service.NewMachine(); err != nil {
		t.Error(err)
	}
}
