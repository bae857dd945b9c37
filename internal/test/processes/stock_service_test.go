package processes_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/example/stock/stock"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine/bolt"
)

// stockName is the name under which the test binary runs the service of example/stock.
const stockName = "stock"

func newStockService() server.Service {
	return server.OnDisk(bolt.Buckets(stock.Bucket), stock.Move, stock.Count, stock.Total)
}

// stockBinary returns the path of a program that runs the service of example/stock.
func stockBinary(t testing.TB) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), stockName)
	if err := os.Symlink(proctest.Self(t), path); err != nil {
		t.Fatal(err)
	}
	return path
}
