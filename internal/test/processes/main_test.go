// Package processes_test runs two services as real processes. With that of example/counter, the
// tests kill nodes, corrupt their disks, change their membership, and upgrade them from the previous
// release. The files stock_*_test.go test server.OnDisk with the service of example/stock.
package processes_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/server"
)

// TestMain lets the test binary also run as a node. Its name selects the service.
func TestMain(m *testing.M) {
	proctest.RunMainIfChild(func() {
		if filepath.Base(os.Args[0]) == stockName {
			server.Main(newStockService())
			return
		}
		server.Main(newService())
	})
	proctest.Main(m)
}
