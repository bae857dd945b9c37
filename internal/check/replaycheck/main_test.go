package replaycheck

import (
	"testing"

	"github.com/connectraft/connect/internal/test/disktest"
)

func TestMain(m *testing.M) {
	if !disktest.RunsBenchmarks() {
		disktest.PreferMemory()
	}
	m.Run()
}
