// Package executable identifies the binary of the running process.
package executable

import (
	"crypto/sha256"
	"encoding/binary"
	"io"
	"os"
	"regexp"
	"runtime/debug"
	"sync"
)

// headerBytes is the size of the start of a binary in which the linker stores the Go build ID.
const headerBytes = 32 << 10

// buildIDPattern matches a build ID that the go command has computed, in an ELF note or at the start of the text segment. It does not
// match the constants that other build systems use.
const buildIDPattern = `(Go\x00\x00|Go build ID: ")[\w-]{20}(/[\w-]{20}){3}`

// ID returns a hash of the Go build ID, or of the whole file if it has none. It returns 0 if the file cannot be read.
func ID() uint64 { return cachedID() }

var cachedID = sync.OnceValue(readID)

func readID() uint64 {
	// On Linux this path opens the running binary even after a deployment has replaced the file.
	file, err := os.Open("/proc/self/exe")
	if err != nil {
		path, _ := os.Executable() // after an error, Open fails too
		if file, err = os.Open(path); err != nil {
			return 0
		}
	}
	defer func() { _ = file.Close() }() // it was only read
	return identify(file)
}

func identify(file io.Reader) uint64 {
	header, err := io.ReadAll(io.LimitReader(file, headerBytes))
	if err != nil {
		return 0
	}
	hash := sha256.New()
	if buildID := regexp.MustCompile(buildIDPattern).Find(header); buildID != nil {
		hash.Write(buildID)
	} else {
		hash.Write(header)
		if _, err := io.Copy(hash, file); err != nil {
			return 0
		}
	}
	return binary.BigEndian.Uint64(hash.Sum(nil))
}

// Version returns the version of the main module, or else its commit.
func Version() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "unknown"
	}
	if v := info.Main.Version; v != "" && v != "(devel)" {
		return v
	}
	for _, setting := range info.Settings {
		if setting.Key == "vcs.revision" {
			return setting.Value[:min(len(setting.Value), 12)]
		}
	}
	return "(devel)"
}
