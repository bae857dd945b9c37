package backup_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/backup"
)

func TestTypesAreOmittedUnlessTheyFit(t *testing.T) {
	for size, fits := range map[int]bool{255 << 10: true, 256<<10 - 10: false} {
		var file bytes.Buffer
		types := []byte(`"` + strings.Repeat("x", size) + `"`)
		if _, err := backup.NewWriter(&file, backup.Header{Cluster: "test", Member: 1, Types: types}); err != nil {
			t.Fatal(err)
		}

		r, err := backup.NewReader(&file)
		if err != nil {
			t.Fatal(err)
		}
		if got := r.Header().Types; bytes.Equal(got, types) != fits {
			t.Errorf("read %d of %d bytes of types", len(got), len(types))
		}
	}
}
