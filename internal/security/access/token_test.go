package access

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestTokenFileHasASizeLimit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(path, []byte("token"+strings.Repeat("\n", 1<<20)), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := ReadToken(path)
	if message := fmt.Sprint(err); !strings.Contains(message, "too large") || !strings.Contains(message, path) {
		t.Errorf("ReadToken = %v, want an error with the path and the reason", err)
	}
}
