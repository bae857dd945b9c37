package bank_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/connectraft/connect/example/bank/bank"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

func TestState(t *testing.T) {
	fulltest.Only(t)
	smtest.Declare(t, bank.Deliver)
	smtest.Check(t, bank.New, func(r *rand.Rand) (statemachine.Request, error) {
		transfer := bank.Transfer{ID: fmt.Sprint(r.IntN(5)), From: fmt.Sprint(r.IntN(5)), To: fmt.Sprint(r.IntN(5)), Cents: 10 + r.Uint32N(2)}
		switch r.IntN(6) {
		case 0:
			return bank.Deposit.With(bank.DepositArgs{Account: transfer.From, Cents: r.Uint32N(10)})
		case 1:
			return bank.Send.With(transfer)
		case 2:
			return bank.Credit.With(transfer)
		case 3:
			return bank.Balance.With(transfer.From)
		case 4:
			return bank.Statement.With(transfer.From)
		}
		return bank.Audit.With(struct{}{})
	})
}

// A restore can contain the credit of a transfer without its debit. Sending the transfer again repairs that.
func TestReconciliation(t *testing.T) {
	ctx, s := t.Context(), smtest.NewService(t, bank.New, bank.Deposit, bank.Send, bank.Credit, bank.Balance, bank.Deliver)
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	transfer := bank.Transfer{ID: "rent", From: "ann", To: "bob", Cents: 30}
	must(bank.Deposit.Call(ctx, s, bank.DepositArgs{Account: "ann", Cents: 100}))
	must(bank.Credit.Call(ctx, s, transfer))

	must(bank.Send.Call(ctx, s, transfer))
	item := smtest.Pending(s, bank.Deliver)[0]
	must(bank.CallCredit(ctx, s, item.Key, item.Args))
	smtest.Complete(s, bank.Deliver, item.Key, struct{}{}, nil)

	if status, err := bank.Send.Call(ctx, s, transfer); status != "complete" {
		t.Errorf("Send = %q, %v; want complete", status, err)
	}
	for account, want := range map[string]int64{"ann": 70, "bob": 30} {
		if got, err := bank.Balance.Call(ctx, s, account); got != want {
			t.Errorf("%s has %d (%v), want %d", account, got, err, want)
		}
	}
}
