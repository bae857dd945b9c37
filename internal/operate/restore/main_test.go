package restore_test

import (
	"testing"

	"github.com/connectraft/connect/internal/test/disktest"
)

// The tests of fsync run in child processes, which keep their fsyncs.
func TestMain(m *testing.M) {
	disktest.PreferMemory()
	m.Run()
}
