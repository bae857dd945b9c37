package main

import (
	"os"
	"testing"

	"go.uber.org/goleak"

	"github.com/connectraft/connect/cmd/connect/internal/dev"
	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/internal/test/disktest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
)

func TestMain(m *testing.M) {
	remote.RequestTimeout, twiceTime = waittest.Timeout, waittest.Max // an overloaded machine exceeds the defaults
	dev.StartTimeout, dev.MinUptime = waittest.Timeout, waittest.Timeout
	proctest.RunMainIfChild(main)
	for _, variable := range []string{"CONNECT_CONFIG", "CONNECT_CERTS"} {
		if err := os.Unsetenv(variable); err != nil {
			panic(err)
		}
	}
	proctest.RaiseParallelism()
	disktest.PreferMemory()
	goleak.VerifyTestMain(m)
}
