package server_test

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

func TestOnlyAWriteWithInputNeedsABody(t *testing.T) {
	t.Parallel()
	type filter struct{ Prefix *string }
	type byNode struct {
		User  string   `connect:"user"`
		Roles []string `connect:"roles"`
		Hash  string   `json:"-"`
	}
	count := statemachine.Read("count", func(*rack, filter) (bool, error) { return true, nil })
	service := racks[rack, filter](count, ignored[rack, byNode]("visit"), ignored[rack, struct{}]("pop"))

	nettest.Virtual(t, func(t *testing.T) {
		web := newWebUser(t, openTyped(t, service, server.Options{}), nil)
		var document struct {
			Paths map[string]struct {
				Post struct{ RequestBody struct{ Required bool } }
			}
		}
		if err := json.NewDecoder(web.start("GET", "/openapi.json", "")().lines).Decode(&document); err != nil {
			t.Fatal(err)
		}

		for path, needsBody := range map[string]bool{"/put": true, "/touch": true, "/visit": false, "/pop": false, "/count": false} {
			status, text := http.StatusOK, "true"
			if needsBody {
				status, text = http.StatusBadRequest, "the body is empty"
			}
			web.start("POST", path, "")().expect(status, text)
			web.start("POST", path, " \n")().expect(status, text)
			if got := document.Paths[path].Post.RequestBody.Required; got != needsBody {
				t.Errorf("%s: OpenAPI has required = %v", path, got)
			}
		}
		web.start("POST", "/put", "{}")().expect(http.StatusOK, "true")
	})
}

func TestAmbiguousURLsAreRejected(t *testing.T) {
	t.Parallel()
	type span struct{ Token []byte }
	service := racks[rack, bool](
		statemachine.Read("scan", func(_ *rack, s span) ([]byte, error) { return s.Token, nil }),
		statemachine.Read("size", func(_ *rack, key []byte) (int, error) { return len(key), nil }),
		statemachine.Read("echo", func(_ *rack, key string) (string, error) { return key, nil }))

	nettest.Virtual(t, func(t *testing.T) {
		web := newWebUser(t, openWith(t, anyPort(t), service, server.Options{}), nil)

		web.start("GET", "/scan?token=dHdv", "")().expect(http.StatusBadRequest, `connect:\"base64\"`)
		web.start("GET", "/scan?token:base64=dHdv", "")().expect(http.StatusOK, `"dHdv"`)
		web.start("GET", "/size?key=two", "")().expect(http.StatusBadRequest, "key:base64")
		web.start("GET", "/size?key:base64=dHdv", "")().expect(http.StatusOK, "3")

		web.start("GET", "/echo?ann", "")().expect(http.StatusBadRequest, "want NAME=VALUE")
		web.start("GET", "/echo?key=", "")().expect(http.StatusOK, `""`)
		web.start("GET", "/echo?key=ann&", "")().expect(http.StatusOK, `"ann"`)
	})
}
