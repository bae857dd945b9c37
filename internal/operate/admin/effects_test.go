package admin_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
)

func TestWithoutEffectErrors(t *testing.T) {
	effects := []admin.Effect{{LastError: "send-1: Post https://example.com/secret: refused"}}
	status := &admin.Status{Groups: []admin.Group{{Effects: effects}},
		Sharding: &admin.Sharding{Stored: []admin.ShardReplica{{Effects: effects}}}}
	count := func(s *admin.Status, word string) int {
		text, _ := json.Marshal(s)
		return strings.Count(string(text), word)
	}

	if hidden := status.WithoutEffectErrors(); count(hidden, "secret") > 0 || count(hidden, "send-1") != 2 {
		t.Errorf("got %+v and %+v, want only the keys", hidden.Groups, hidden.Sharding)
	}
	if count(status, "secret") != 2 {
		t.Error("the original was modified")
	}
}
