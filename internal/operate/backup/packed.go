package backup

import (
	"fmt"
	"io"
	"strings"
)

// packings are the marks of the programs that backups are often stored with, and their offsets in a file.
var packings = []struct {
	offset        int
	mark, program string
}{
	{0, "\x1f\x8b", "gzip"},
	{0, "\x28\xb5\x2f\xfd", "zstd"},
	{0, "\xfd7zXZ\x00", "xz"},
	{0, "BZh", "bzip2"},
	{0, "\x04\x22\x4d\x18", "lz4"},
	{0, "PK\x03\x04", "zip"},
	{0, "age-encryption.org/", "age"},
	{0, "Salted__", "openssl enc"},
	{0, "-----BEGIN PGP MESSAGE", "gpg"},
	{257, "ustar", "tar"},
}

// markBytes is how much of a file holds all marks.
const markBytes = 262

// foreign returns the error for a file that begins with head instead of the magic, and goes on with rest.
func foreign(head []byte, rest io.Reader) error {
	more, _ := io.ReadAll(io.LimitReader(rest, int64(markBytes-len(head)))) // it is no backup, whatever fails here
	begin := string(head) + string(more)
	for _, p := range packings {
		if strings.HasPrefix(begin[min(p.offset, len(begin)):], p.mark) {
			return fmt.Errorf("%w: the file was created by %s; extract or decrypt it first", ErrForeign, p.program)
		}
	}
	return fmt.Errorf("%w: the file does not start with %q; if it is compressed or encrypted, extract or decrypt it first", ErrForeign, magic)
}
