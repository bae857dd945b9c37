package statemachine_test

import (
	"reflect"
	"runtime"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/statemachine"
)

// Package smtest finds the source of a command through its function.
func TestMethodsAreAttributedToTheMachine(t *testing.T) {
	apply, query := statemachine.Methods(newSum)
	for want, d := range map[string]*typed.Declaration{"(*Sum).Apply": typed.DeclarationOf(apply), "(*Sum).Query": typed.DeclarationOf(query)} {
		if got := runtime.FuncForPC(reflect.ValueOf(d.Func).Pointer()).Name(); !strings.HasSuffix(got, want) {
			t.Errorf("the function of %s is %s, want %s", d.Name, got, want)
		}
	}
}
