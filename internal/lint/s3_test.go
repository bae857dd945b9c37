package lint_test

import "testing"

// Only the CLI can import cmd/connect/internal/s3, so no service or client links the S3 library.
func TestOnlyTheCommandLineLinksS3(t *testing.T) {
	for _, s := range sources(t) {
		for _, imported := range s.imports() {
			if !s.test && within(imported, "github.com/minio") && s.dir != "cmd/connect/internal/s3" {
				t.Errorf("%s imports %s, which belongs in cmd/connect/internal/s3", s.path, imported)
			}
		}
	}
}
