package statemachine_test

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/connectraft/connect/statemachine"
)

// declare returns the panic message of NewError, or "" if it does not panic.
func declare(code, text string) (message string) {
	defer func() {
		if v := recover(); v != nil {
			message = fmt.Sprint(v)
		}
	}()
	_ = statemachine.NewError(code, text)
	return ""
}

var (
	declaredClosed  = declare("CLOSED", "the shop is shut")
	declaredAllowed = declare("ERR", "no") + declare("WRONGTYPE", "no") + declare("SESSIONEXPIRED", "log in") + declare("UPGRADING", "")
	// The compiler gives this closure a name derived from the package initializer, although it runs later.
	declareLater = func() string { return declare("CLOSED", "the shop is shut") }
)

func TestReservedCodesAreRejectedAtInit(t *testing.T) {
	t.Parallel()
	if !regexp.MustCompile(`codes_test\.go:\d+: .*CLOSED.*choose another code`).MatchString(declaredClosed) {
		t.Errorf("declaring CLOSED: panic = %q, want a reserved code error", declaredClosed)
	}
	if message := declaredAllowed + declareLater(); message != "" {
		t.Error(message)
	}
}
