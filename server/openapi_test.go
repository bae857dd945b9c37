package server_test

import (
	"testing"

	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// TestTypeScriptClient in internal/test/clients checks the document against real requests and responses.
func TestACommandTakesPrecedenceOverTheOpenAPIDocument(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		for name, want := range map[string]string{"other": `"openapi":"3.1.0"`, "openapi.json": `"mine"`} {
			read := statemachine.Read(name, func(*int, struct{}) (string, error) { return "mine", nil })
			s := openTyped(t, server.Typed(func() *int { return new(int) }, read), server.Options{})
			newWebUser(t, s, nil).start("GET", "/openapi.json", "")().expect(200, want)
		}
	})
}
