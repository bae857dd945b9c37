package binaryapi_test

import (
	"testing"

	"github.com/connectraft/connect/internal/test/disktest"
)

func TestMain(m *testing.M) {
	disktest.PreferMemory()
	m.Run()
}
