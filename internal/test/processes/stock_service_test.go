// Package stock_test runs the service of example/stock as real processes, to test server.OnDisk.
package stock_test

import (
	"testing"

	"github.com/connectraft/connect/example/stock/stock"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine/bolt"
)

func TestMain(m *testing.M) {
	proctest.RunMainIfChild(func() {
		server.Main(server.OnDisk(bolt.Buckets(stock.Bucket), stock.Move, stock.Count, stock.Total))
	})
	proctest.Main(m)
}
