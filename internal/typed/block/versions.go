package block

import (
	"encoding/binary"

	"github.com/connectraft/connect/internal/system/codec"
)

// A client that watches keys asks for their versions first, with a read that consists of format 6 and, for each key,
// its length and its name. The answer has a varint for each, or nothing if the service does not tell versions.
const versionsFormat = 6

// AppendVersionsOf appends the read that asks for the versions of keys.
func AppendVersionsOf[T string | []byte](dst []byte, keys []T) []byte {
	dst = append(dst, versionsFormat)
	for _, key := range keys {
		dst = append(binary.AppendUvarint(dst, uint64(len(key))), key...)
	}
	return dst
}

// IsVersionsOf reports whether a read asks for versions.
func IsVersionsOf(query []byte) bool { return len(query) > 0 && query[0] == versionsFormat }

// Versions answers a read that asks for versions. version reports false if the service is not a Versioner.
func Versions(query []byte, version func(key string) (uint64, bool)) (answer []byte) {
	r := codec.NewReader(query[1:])
	for len(r.Rest()) > 0 {
		v, ok := version(r.String())
		if !ok {
			return nil
		}
		answer = binary.AppendUvarint(answer, v)
	}
	return answer
}

// ParseVersions reads the versions of count keys; nil = the service does not tell them.
func ParseVersions(answer []byte, count int) ([]uint64, error) {
	if len(answer) == 0 {
		return nil, nil
	}
	r, versions := codec.NewReader(answer), make([]uint64, count)
	for i := range versions {
		versions[i] = r.Uvarint()
	}
	if !r.Done() {
		return nil, ErrMalformed
	}
	return versions, nil
}
