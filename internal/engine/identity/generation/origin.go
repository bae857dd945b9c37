package generation

import (
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"

	"github.com/connectraft/connect/internal/system/vfs"
)

// originName is the file, in the directory of a log, by which release 0.3 told clusters of one name apart. It is only read.
const originName = "origin"

// ReadOrigin returns the origin of the log with an incarnation. It returns "" if the file is missing, damaged or of another log.
func ReadOrigin(files vfs.FS, logDir string, incarnation uint64) string {
	f, err := files.OpenFile(filepath.Join(logDir, originName), os.O_RDONLY)
	if err != nil {
		return ""
	}
	content := make([]byte, 128)
	size, _ := f.ReadAt(content, 0) // a file that cannot be read fails the checksum
	_ = f.Close()
	text := string(content[:size])
	if origin, _, _ := strings.Cut(text, " "); encodeOrigin(incarnation, origin) == text {
		return origin
	}
	return ""
}

// encodeOrigin returns the content of the file. Its checksum covers the incarnation, so it is void beside another log.
func encodeOrigin(incarnation uint64, origin string) string {
	return fmt.Sprintf("%s %08x\n", origin, crc32.ChecksumIEEE(fmt.Append(nil, incarnation, " ", origin)))
}
