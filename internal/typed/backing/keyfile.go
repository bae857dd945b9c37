package backing

import (
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"reflect"
	"unsafe"

	"github.com/connectraft/connect/internal/system/codec"
)

// KeysPerBatch is the number of keys that the caller of [KeyFile.Push] should collect first.
const KeysPerBatch = 1 << 12

// KeyFile is a stack of batches of keys in a temporary file. A batch is a slice of strings or numbers. The zero value is empty.
type KeyFile struct {
	scope   *Scope
	file    *os.File
	size    int64
	batches []keyBatch
}

type keyBatch struct {
	offset   int64
	count    int
	checksum uint32
}

// Push stores a batch, and reports whether that has succeeded. It fails on a full disk, for example.
func (f *KeyFile) Push(s *Scope, keys any) bool {
	if f.file == nil {
		file, err := os.CreateTemp(s.TempDir, "keys-*.tmp")
		if err != nil {
			return false
		}
		_ = os.Remove(file.Name()) // leaves nothing after a crash; on Windows, only Close can remove it
		f.scope, f.file = s, file
	}
	var encoded []byte
	batch := reflect.ValueOf(keys)
	for _, key := range batch.Seq2() {
		if key.Kind() == reflect.String {
			encoded = codec.AppendString(encoded, key.String())
		} else {
			encoded = append(encoded, numberBytes(key)...)
		}
	}
	if _, err := f.file.WriteAt(encoded, f.size); err != nil {
		return false
	}
	f.batches = append(f.batches, keyBatch{f.size, batch.Len(), crc32.ChecksumIEEE(encoded)})
	f.size += int64(len(encoded))
	return true
}

// Pop removes the last batch, and returns it as a slice of the given type. It returns nil if the stack is empty.
func (f *KeyFile) Pop(slice reflect.Type) (keys any) {
	if len(f.batches) == 0 {
		return nil
	}
	last := f.batches[len(f.batches)-1]
	encoded := make([]byte, f.size-last.offset)
	f.batches, f.size = f.batches[:len(f.batches)-1], last.offset
	_, err := f.file.ReadAt(encoded, last.offset)
	if err == nil && crc32.ChecksumIEEE(encoded) != last.checksum {
		err = errors.New("checksum mismatch")
	}
	if err != nil {
		f.scope.Abort(fmt.Errorf("statemachine: read the keys to delete from %s: %w", f.file.Name(), err))
	}
	r, batch := codec.NewReader(encoded), reflect.MakeSlice(slice, last.count, last.count)
	for _, key := range batch.Seq2() {
		if key.Kind() == reflect.String {
			key.SetString(r.String())
		} else {
			copy(numberBytes(key), r.Take(uint64(key.Type().Size())))
		}
	}
	return batch.Interface()
}

// Close deletes the file.
func (f *KeyFile) Close() {
	if f.file != nil {
		_ = errors.Join(f.file.Close(), os.Remove(f.file.Name())) // the contents are no longer needed
	}
}

// numberBytes returns the memory of an addressable number.
func numberBytes(v reflect.Value) []byte {
	return unsafe.Slice((*byte)(v.Addr().UnsafePointer()), v.Type().Size())
}
