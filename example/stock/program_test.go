package main

import (
	"testing"

	"github.com/connectraft/connect/internal/test/proctest"
)

func TestMain(m *testing.M) {
	proctest.RunMainIfChild(main)
	proctest.Main(m)
}
