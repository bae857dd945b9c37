package httpapi

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/state/typed"
	_ "github.com/connectraft/connect/internal/test/envtest" // clears the user's settings
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/backend"
	"github.com/connectraft/connect/statemachine"
)

// HEAD takes its arguments from the query string, as GET does.
func TestHeadAndGetParseTheSameCommand(t *testing.T) {
	holder := statemachine.Read("holder", func(_ *struct{}, seat string) (string, error) { return seat, nil })
	a, spec := &api{backend: &backend.Backend{Config: config.Default()}}, &commands.Spec{Declaration: typed.DeclarationOf(holder)}
	var parsed [2]string
	for i, method := range []string{http.MethodGet, http.MethodHead} {
		command, err := a.readCommand(httptest.NewRecorder(), httptest.NewRequest(method, "/holder?seat=1A", nil), spec, nil)
		if err != nil {
			t.Fatal(err)
		}
		parsed[i] = string(command)
	}
	if parsed[0] != parsed[1] {
		t.Errorf("GET command = %q, HEAD command = %q; want them equal", parsed[0], parsed[1])
	}
}
