// Package bank stores accounts in shards. A transfer debits one shard, and an effect then credits the other.
package bank

import (
	"context"
	"errors"

	"github.com/connectraft/connect/statemachine"
)

// State is the replicated state of one shard.
type State struct {
	Balances statemachine.Map[string, int64]
	// Records is indexed by account, sender and transfer ID. Both accounts of a transfer have a record of it.
	Records statemachine.Map[statemachine.Key, Record]
	Credits statemachine.Outbox[Transfer]
}

// New returns an empty state.
func New() *State { return new(State) }

// Retain deletes the accounts that belong to other shards. Connect calls it to split a shard.
func (s *State) Retain(owns func(key string) bool) {
	s.Balances.DeleteFunc(func(account string, _ int64) bool { return !owns(account) })
	s.Records.DeleteFunc(func(_ statemachine.Key, r Record) bool { return !owns(r.account()) })
	s.Credits.DeleteFunc(func(_ string, t Transfer) bool { return !owns(t.From) })
}

// Transfer moves money between two accounts. The client chooses an ID that is unique for the sender.
type Transfer struct {
	ID       string
	From, To string
	Cents    uint32
}

// Validate rejects a transfer before it enters the log.
func (t Transfer) Validate() error {
	if t.ID == "" || t.From == t.To {
		return errors.New("a transfer needs an ID and two different accounts")
	}
	return nil
}

// Record is one side of a transfer.
type Record struct {
	Transfer Transfer
	// Status is "pending" or "complete" for the sender, and "received" for the recipient.
	Status string
}

func (r Record) account() string {
	if r.Status == "received" {
		return r.Transfer.To
	}
	return r.Transfer.From
}

func recordKey(account string, t Transfer) statemachine.Key {
	return statemachine.NewKey(account, t.From, t.ID)
}

// DepositArgs adds money to an account.
type DepositArgs struct {
	Account string
	Cents   uint32
}

func (s *State) deposit(_ statemachine.Meta, a DepositArgs) (int64, error) {
	return s.add(a.Account, int64(a.Cents)), nil
}

func (s *State) add(account string, cents int64) int64 {
	balance := s.Balances.At(account) + cents
	s.Balances.Set(account, balance)
	return balance
}

// send is step 1, in the sender's shard. It debits the sender, and returns the status of the transfer.
func (s *State) send(m statemachine.Meta, t Transfer) (string, error) {
	switch earlier, exists := s.Records.Get(recordKey(t.From, t)); {
	case exists && earlier.Transfer == t:
		return earlier.Status, nil
	case exists:
		return "", ErrDuplicateID
	case s.Balances.At(t.From) < int64(t.Cents):
		return "", ErrFunds
	case s.Credits.Full():
		return "", ErrBusy
	}
	s.add(t.From, -int64(t.Cents))
	s.Records.Set(recordKey(t.From, t), Record{t, "pending"})
	s.Credits.Add(m, t)
	return "pending", nil
}

// CallCredit is the handler of the Deliver effect. It runs at least once for each transfer.
func CallCredit(ctx context.Context, caller statemachine.Caller, _ string, t Transfer) (struct{}, error) {
	return Credit.Call(ctx, caller, t)
}

// credit is step 2, in the recipient's shard. It is idempotent.
func (s *State) credit(_ statemachine.Meta, t Transfer) (struct{}, error) {
	switch earlier, exists := s.Records.Get(recordKey(t.To, t)); {
	case !exists:
		s.add(t.To, int64(t.Cents))
		s.Records.Set(recordKey(t.To, t), Record{t, "received"})
	case earlier.Transfer != t: // the sender reused an ID after a restore
		return struct{}{}, ErrDuplicateID
	}
	return struct{}{}, nil
}

// complete is step 3, in the sender's shard.
func (s *State) complete(_ statemachine.Meta, t Transfer, _ struct{}, err error) {
	if err == nil {
		s.Records.Set(recordKey(t.From, t), Record{t, "complete"})
	}
}

func (s *State) balance(account string) (int64, error) { return s.Balances.At(account), nil }

func (s *State) statement(account string) (records []Record, _ error) {
	prefix := statemachine.NewKey(account)
	for _, r := range s.Records.Range(prefix, prefix.End()) {
		records = append(records, r)
	}
	return records, nil
}

// Totals summarizes one shard.
type Totals struct {
	Accounts int
	Cents    int64
	// Pending is the number of outgoing transfers that are not complete.
	Pending int
}

func (s *State) audit(struct{}) (Totals, error) {
	totals := Totals{Accounts: s.Balances.Len(), Pending: s.Credits.Len()}
	for _, cents := range s.Balances.All() {
		totals.Cents += cents
	}
	return totals, nil
}

// The commands, the effect and the errors of the service.
var (
	Deposit   = statemachine.Write("deposit", (*State).deposit).Key("Account").Requires("admin")
	Send      = statemachine.Write("send", (*State).send).Key("From")
	Credit    = statemachine.Write("credit", (*State).credit).Key("To").Requires("admin")
	Balance   = statemachine.Read("balance", (*State).balance).Key()
	Statement = statemachine.Read("statement", (*State).statement).Key()
	Audit     = statemachine.Read("audit", (*State).audit).AllShards()

	Deliver = statemachine.Effect("deliver", func(s *State) *statemachine.Outbox[Transfer] { return &s.Credits }, (*State).complete)

	ErrFunds       = statemachine.NewError("FUNDS", "the balance is too low")
	ErrDuplicateID = statemachine.NewError("DUPLICATE", "the sender has used this ID for a different transfer")
	ErrBusy        = statemachine.NewError("BUSY", "too many transfers are pending")
)
