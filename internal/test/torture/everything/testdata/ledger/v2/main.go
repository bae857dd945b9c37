// V2 runs version 2 of the ledger. The test builds it against the working tree.
package main

import (
	"github.com/connectraft/connect/internal/test/torture/everything/testdata/ledger"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

func main() {
	server.Main(server.Typed(ledger.New, append(ledger.Version1(), statemachine.Upgrade[*ledger.State](2, nil))...))
}
