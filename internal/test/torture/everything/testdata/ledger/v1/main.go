// V1 runs version 1 of the ledger. The test builds it against a release.
package main

import (
	"github.com/connectraft/connect/internal/test/torture/everything/testdata/ledger"
	"github.com/connectraft/connect/server"
)

func main() {
	if ledger.IsPoll() {
		server.Main(server.Typed(ledger.NewPoll, ledger.PollCommands()...))
		return
	}
	server.Main(server.Typed(ledger.New, ledger.Version1()...))
}
