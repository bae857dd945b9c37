package main

import (
	"encoding/binary"
	"hash/crc32"
	"os"

	"github.com/connectraft/connect/internal/system/vfs"
)

// logBytes is the size of the log file. The log wraps around, so the file never grows and an fsync writes no metadata.
const logBytes = 16 << 20

type log struct {
	file vfs.File
	end  int64
}

func openLog(path string) (*log, error) {
	file, err := vfs.OS{}.OpenFile(path, os.O_CREATE|os.O_RDWR)
	if err != nil {
		return nil, err
	}
	zeros := make([]byte, 1<<20)
	for at := int64(0); at < logBytes; at += int64(len(zeros)) {
		if _, err := file.WriteAt(zeros, at); err != nil {
			return nil, err
		}
	}
	return &log{file: file}, file.Sync()
}

// append writes records and fsyncs them.
func (l *log) append(records []byte) error {
	if l.end+int64(len(records)) > logBytes {
		l.end = 0
	}
	if _, err := l.file.WriteAt(records, l.end); err != nil {
		return err
	}
	l.end += int64(len(records))
	return l.file.SyncData()
}

// A record consists of its size, a checksum of the payload, and the length-prefixed commands. All integers are 32 bits wide.
const headerBytes = 8

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func appendRecord(buffer []byte, commands []*command) []byte {
	buffer = append(buffer, make([]byte, headerBytes)...)
	for _, c := range commands {
		buffer = binary.LittleEndian.AppendUint32(buffer, uint32(len(c.data)))
		buffer = append(buffer, c.data...)
	}
	binary.LittleEndian.PutUint32(buffer, uint32(len(buffer)))
	binary.LittleEndian.PutUint32(buffer[4:], crc32.Checksum(buffer[headerBytes:], castagnoli))
	return buffer
}

func decodeRecord(record []byte) (commands [][]byte) {
	for rest := record[headerBytes:]; len(rest) > 0; {
		size := binary.LittleEndian.Uint32(rest)
		commands = append(commands, rest[4:4+size])
		rest = rest[4+size:]
	}
	return commands
}
