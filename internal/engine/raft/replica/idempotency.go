package replica

import (
	"encoding/binary"

	"github.com/connectraft/connect/internal/engine/idempotency"
)

// A write with an idempotency key is encoded as a system command. The data of that system command is:
//
//	u8 SystemKeyedWrite │ ID, 16 bytes │ Fingerprint, 16 bytes │ u64 KeepFrom │ the write
//
// Only AppendCommand and ParseCommand see this encoding. All other code sees an ordinary Command that has a Key.
const (
	// SystemKeyedWrite is the type of the system command. Package apply defines the other types.
	SystemKeyedWrite = 6
	keyHeaderSize    = 1 + 16 + 16 + 8
)

// appendKeyed implements AppendCommand for a command with a key.
func appendKeyed(dst []byte, c Command) []byte {
	dst = appendSystemHeader(dst, SystemKeyedWrite, keyHeaderSize+len(c.Data))
	dst = append(dst, c.Key.ID[:]...)
	dst = append(dst, c.Key.Fingerprint[:]...)
	dst = binary.LittleEndian.AppendUint64(dst, c.Key.KeepFrom)
	return append(dst, c.Data...)
}

// parseKeyed decodes the data of a system command of type SystemKeyedWrite.
func parseKeyed(data []byte) (Command, error) {
	if len(data) < keyHeaderSize {
		return Command{}, errCommand
	}
	key := &idempotency.Key{ID: [16]byte(data[1:]), Fingerprint: [16]byte(data[17:]), KeepFrom: binary.LittleEndian.Uint64(data[33:])}
	return Command{Key: key, Data: data[keyHeaderSize:]}, nil
}
