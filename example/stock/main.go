// Stock is a warehouse inventory service with on-disk state.
package main

import (
	"github.com/connectraft/connect/example/stock/stock"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine/bolt"
)

func main() {
	server.Main(server.OnDisk(bolt.Buckets(stock.Bucket), stock.Move, stock.Count, stock.Total))
}
