package txn

import (
	"encoding/binary"

	"github.com/connectraft/connect/internal/engine/firstbyte"
	"github.com/connectraft/connect/internal/system/codec"
)

// WATCH fetches the keys' versions with a query that consists of versionsFormat and the length-prefixed keys. The response is one
// varint per key, or empty if the service does not track versions.
const versionsFormat = firstbyte.KeyVersions

// AppendVersionsOf appends a version query for keys.
func AppendVersionsOf[T string | []byte](dst []byte, keys []T) []byte {
	dst = append(dst, versionsFormat)
	for _, key := range keys {
		dst = append(binary.AppendUvarint(dst, uint64(len(key))), key...)
	}
	return dst
}

// IsVersionsOf reports whether query is a version query.
func IsVersionsOf(query []byte) bool { return len(query) > 0 && query[0] == versionsFormat }

// Versions executes a version query. version is nil if the service is not a Versioner.
func Versions(query []byte, version func(key string) uint64) (response []byte) {
	r := codec.NewReader(query[1:])
	for version != nil && len(r.Rest()) > 0 {
		response = binary.AppendUvarint(response, version(r.String()))
	}
	return response
}

// ParseVersions decodes the versions of count keys. It returns nil if the service does not track versions.
func ParseVersions(response []byte, count int) ([]uint64, error) {
	if len(response) == 0 {
		return nil, nil
	}
	r, versions := codec.NewReader(response), make([]uint64, count)
	for i := range versions {
		versions[i] = r.Uvarint()
	}
	if !r.Done() {
		return nil, ErrMalformed
	}
	return versions, nil
}
