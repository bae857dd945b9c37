package backup

import (
	"fmt"
	"io"
	"strings"
)

// archiveFormats lists the file signatures of tools commonly used to compress or encrypt backups.
var archiveFormats = []struct {
	offset          int
	signature, tool string
}{
	{0, "\x1f\x8b", "gzip"},
	{0, zstdMagic, "zstd"},
	{0, "\xfd7zXZ\x00", "xz"},
	{0, "BZh", "bzip2"},
	{0, "\x04\x22\x4d\x18", "lz4"},
	{0, "PK\x03\x04", "zip"},
	{0, "age-encryption.org/", "age"},
	{0, "Salted__", "openssl enc"},
	{0, "-----BEGIN PGP MESSAGE", "gpg"},
	{257, "ustar", "tar"},
}

// signatureBytes is the prefix length that covers every signature.
const signatureBytes = 262

// formatError returns the error for a file without the magic number. head holds the bytes already read from rest.
func formatError(head []byte, rest io.Reader) error {
	more, _ := io.ReadAll(io.LimitReader(rest, int64(signatureBytes-len(head)))) // a read error only makes the message less specific
	prefix := string(head) + string(more)
	for _, p := range archiveFormats {
		if strings.HasPrefix(prefix[min(p.offset, len(prefix)):], p.signature) {
			return fmt.Errorf("%w: the file was created by %s; extract or decrypt it first", ErrUnknownFormat, p.tool)
		}
	}
	return fmt.Errorf("%w: the file does not start with %q; if it is compressed or encrypted, extract or decrypt it first", ErrUnknownFormat, magic)
}
