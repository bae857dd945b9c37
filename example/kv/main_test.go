package main

import (
	"testing"

	"github.com/connectraft/connect/internal/test/disktest"
	"github.com/connectraft/connect/internal/test/proctest"
)

func TestMain(m *testing.M) {
	proctest.RunMainIfChild(main)
	disktest.PreferMemory()
	proctest.Main(m)
}
