package overview_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/overview"
)

// The literal is the shard state that release 0.12 added to the JSON of connect status. Never change it.
func TestRelease012ShardState(t *testing.T) {
	const want = `"state":"diverged"`
	got, err := json.Marshal(overview.PlacedShard{State: overview.ShardDiverged})
	if err != nil || !strings.Contains(string(got), want) {
		t.Errorf("got %s, %v, want it to contain %s", got, err, want)
	}
}
