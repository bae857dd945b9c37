// Bank runs sharded accounts, with transfers between shards.
package main

import (
	"github.com/connectraft/connect/example/bank/bank"
	"github.com/connectraft/connect/server"
)

func main() {
	server.Main(server.Typed(bank.New, bank.Deposit, bank.Send, bank.Credit, bank.Balance, bank.Statement, bank.Audit,
		bank.Deliver.Bind(bank.CallCredit)))
}
