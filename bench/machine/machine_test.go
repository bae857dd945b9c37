package machine_test

import (
	"testing"

	"github.com/connectraft/connect/bench/machine"
)

// If the programs that report versions are missing, the versions are "unknown" rather than empty.
func TestUnknownVersions(t *testing.T) {
	t.Setenv("PATH", "")
	info, err := machine.Inspect(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for _, system := range []string{"redis", "github.com/hashicorp/raft"} {
		if version := info.Versions[system]; version != "unknown" {
			t.Errorf("version of %s = %q, want unknown", system, version)
		}
	}
}
