package remote

import (
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
)

func TestTokenFileIsReread(t *testing.T) {
	c := credentials{file: filepath.Join(t.TempDir(), "token"), token: "first"}
	for content, want := range map[string]string{"second\n": "Bearer second", "": "Bearer first"} {
		if err := os.WriteFile(c.file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		request := httptest.NewRequest("GET", "/", nil)
		c.authorize(request)
		if got := request.Header.Get("Authorization"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
