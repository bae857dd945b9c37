// V2 is version 2 of example/orders. It can replace version 1 in a running cluster.
package main

import (
	"flag"

	"github.com/connectraft/connect/example/orders/payments"
	"github.com/connectraft/connect/example/orders/v2/orders"
	"github.com/connectraft/connect/server"
)

func main() {
	provider := new(payments.Provider)
	flag.StringVar(&provider.URL, "payments", "http://127.0.0.1:7400", "`URL` of the payment provider")
	service := server.Typed(orders.New, orders.Place, orders.Ship, orders.Get, orders.Expire, orders.Pay.Bind(provider.Send),
		orders.Revenue, orders.Version2)
	server.Main(service.WithFlags(flag.CommandLine))
}
