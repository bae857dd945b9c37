package main

import (
	"testing"

	"github.com/connectraft/connect/internal/test/proctest"
)

func TestMain(m *testing.M) {
	proctest.AsProgram(main)
	proctest.Main(m)
}
