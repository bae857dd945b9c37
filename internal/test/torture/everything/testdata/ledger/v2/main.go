// V2 runs version 2 of the ledger. The test builds it against the working tree.
package main

import (
	"context"
	"log"

	"github.com/connectraft/connect/internal/test/torture/everything/testdata/ledger"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/server/tracing"
)

func main() {
	provider, _, err := tracing.Start(context.Background())
	if err != nil {
		log.Fatal(err)
	}
	if ledger.IsPoll() {
		server.Main(server.Typed(ledger.NewPoll, ledger.PollCommands()...).WithTracing(provider))
		return
	}
	server.Main(server.Typed(ledger.New, ledger.Version2()...).WithTracing(provider).WhileLeader(ledger.Lead))
}
