// Orders runs an order workflow with payment calls, timeouts and refunds.
package main

import (
	"flag"

	"github.com/connectraft/connect/example/orders/orders"
	"github.com/connectraft/connect/example/orders/payments"
	"github.com/connectraft/connect/server"
)

func main() {
	provider := new(payments.Provider)
	flag.StringVar(&provider.URL, "payments", "http://127.0.0.1:7400", "`URL` of the payment provider")
	service := server.Typed(orders.New, orders.Place, orders.Ship, orders.Get, orders.Expire, orders.Pay.Bind(provider.Send))
	server.Main(service.WithFlags(flag.CommandLine))
}
