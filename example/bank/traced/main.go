// Traced runs the bank with OpenTelemetry tracing.
package main

import (
	"context"
	"log"

	"github.com/connectraft/connect/example/bank/bank"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/server/tracing"
)

func main() {
	service := server.Typed(bank.New, bank.Deposit, bank.Send, bank.Credit, bank.Balance, bank.Deliver.Bind(bank.CallCredit))
	provider, _, err := tracing.Start(context.Background())
	if err != nil {
		log.Fatal(err)
	}
	server.Main(service.WithTracing(provider))
}
