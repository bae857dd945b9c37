package replaycheck

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/connectraft/connect/internal/state/value"
)

// zoneDirectories are those in which time.LoadLocation searches on Unix, after $ZONEINFO.
var zoneDirectories = []string{"/usr/share/zoneinfo", "/usr/share/lib/zoneinfo", "/usr/lib/locale/TZ", "/etc/zoneinfo"}

// programID identifies a binary together with the zone data that it uses. It is 0 for an unknown binary.
func programID(binary uint64, zoneData string) uint64 {
	if binary == 0 {
		return 0
	}
	return value.Mix(binary, value.BytesSum([]byte(zoneData)))
}

// zoneDataVersion identifies the first time zone database that time.LoadLocation tries.
func zoneDataVersion() string {
	for _, source := range append([]string{os.Getenv("ZONEINFO")}, zoneDirectories...) {
		if resolved, err := filepath.EvalSymlinks(source); source != "" && err == nil {
			return versionOf(resolved)
		}
	}
	return "embedded"
}

// versionOf returns the release of a database, such as 2025b, or else a checksum of its files. source is
// a directory or a zip file.
func versionOf(source string) string {
	for _, name := range []string{"tzdata.zi", "+VERSION"} {
		content, _ := os.ReadFile(filepath.Join(source, name)) // an unreadable file names no version
		line, _, _ := strings.Cut(string(content), "\n")
		if version := strings.TrimPrefix(strings.TrimSpace(line), "# version "); version != "" {
			return version
		}
	}

	hash := sha256.New()
	_ = filepath.WalkDir(source, func(path string, _ fs.DirEntry, _ error) error {
		content, _ := os.ReadFile(path) // time.LoadLocation skips unreadable files too
		hash.Write(content)
		return nil
	})
	return fmt.Sprintf("sha256:%.8x", hash.Sum(nil))
}
