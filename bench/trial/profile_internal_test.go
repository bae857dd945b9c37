package trial

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/operate/load"
)

func TestProfile(t *testing.T) {
	directory, system := filepath.Join(t.TempDir(), "new"), new(memorySystem)
	row := Row{Name: "write, 1 client", Plan: load.Plan{Clients: 1, Depth: 1, Keys: 10, Duration: 10 * time.Millisecond}}
	if err := row.Profile(t.Context(), system.Dial, directory, profilersOf(system)); err != nil {
		t.Fatal(err)
	}

	for kind, magic := range map[string]string{"profile": "\x1f\x8b", "trace": "go 1."} {
		data, err := os.ReadFile(filepath.Join(directory, "write-1-client.main."+kind))
		if err != nil || !strings.HasPrefix(string(data), magic) {
			t.Errorf("the %s starts with %.8q, error %v; want %q", kind, data, err, magic)
		}
	}
}
