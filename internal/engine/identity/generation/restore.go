package generation

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/connectraft/connect/internal/system/vfs"
)

// RestoreName is the file of a restored data directory that identifies the WAL which the restore has written. It is outside the WAL's
// directory, which another volume may hide. Restores up to release 0.9 lack it.
const RestoreName = "generation.restore"

// WriteRestore durably records the incarnation of the WAL that a restore has written for generation g.
func WriteRestore(dir string, g ID, incarnation uint64) error {
	return vfs.ReplaceFile(vfs.OS{}, filepath.Join(dir, RestoreName), []byte(encodeRestore(g, incarnation)))
}

// ReadRestore returns the incarnation that WriteRestore has recorded. ok is false if the file is missing or corrupt, or if the directory
// has entered another generation since, as in a repair or recovery.
func ReadRestore(dir string, g ID) (incarnation uint64, ok bool) {
	content, _ := os.ReadFile(filepath.Join(dir, RestoreName)) // after either error, the comparison fails
	_, _ = fmt.Sscanf(string(content), "%x", &incarnation)
	return incarnation, encodeRestore(g, incarnation) == string(content)
}

// encodeRestore returns the incarnation in hexadecimal, the generation and their CRC-32C, separated by spaces.
func encodeRestore(g ID, incarnation uint64) string {
	return encode(ID(fmt.Sprintf("%016x %s", incarnation, g)))
}
