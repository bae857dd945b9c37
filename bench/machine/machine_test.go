package machine_test

import (
	"testing"

	"github.com/connectraft/connect/bench/machine"
)

// A machine without the programs that tell the versions has no gaps in the line below the figures.
func TestUnknownVersions(t *testing.T) {
	t.Setenv("PATH", "")
	facts, err := machine.Inspect(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for _, system := range []string{"redis", "github.com/hashicorp/raft"} {
		if version := facts.Versions[system]; version != "unknown" {
			t.Errorf("the version of %s is %q", system, version)
		}
	}
}
