package httpapi

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/backend"
	"github.com/connectraft/connect/statemachine"
)

// TestHeadAsksForTheSameAsGet checks that HEAD takes its arguments from the query, as GET does.
func TestHeadAsksForTheSameAsGet(t *testing.T) {
	holder := statemachine.Read("holder", func(_ *struct{}, seat string) (string, error) { return seat, nil })
	a, spec := &api{backend: &backend.Backend{Config: config.Default()}}, &commands.Spec{Declaration: typed.DeclarationOf(holder)}
	var asked [2]string
	for i, method := range []string{http.MethodGet, http.MethodHead} {
		command, err := a.readCommand(httptest.NewRecorder(), httptest.NewRequest(method, "/holder?seat=1A", nil), spec, nil)
		if err != nil {
			t.Fatal(err)
		}
		asked[i] = string(command)
	}
	if asked[0] != asked[1] {
		t.Errorf("GET asks for %q, and HEAD for %q", asked[0], asked[1])
	}
}
