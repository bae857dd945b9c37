package executable

import (
	"bytes"
	"os"
	"strings"
	"testing"
)

func TestBuildIDIsReadFromHeader(t *testing.T) {
	self, err := os.ReadFile(os.Args[0])
	if err != nil {
		t.Fatal(err)
	}
	if id := identify(bytes.NewReader(self[:headerBytes])); id == 0 || id != ID() {
		t.Errorf("identify(header) = %x, want the binary's nonzero ID %x", id, ID())
	}
}

func TestConstantBuildIDIsIgnored(t *testing.T) {
	header := "Go\x00\x00redacted" + strings.Repeat("\x00", headerBytes)
	if identify(strings.NewReader(header+"a")) == identify(strings.NewReader(header+"b")) {
		t.Error("two different binaries have the same ID")
	}
}
