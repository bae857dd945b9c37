package shop

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/connectraft/connect/server"
	sm "github.com/connectraft/connect/statemachine"
)

type counts = map[string]int

type Workflow struct {
	Expiry  sm.Timers[string]
	Charges sm.Outbox[string]
	Counts  counts
}

var (
	ErrMissing    = errors.New("missing") // want callers cannot match ErrMissing
	ErrHandled    = errors.New("handled")
	ErrTranslated = errors.New("translated")
	ErrDeclined   = errors.New("declined")
	errPrivate    = errors.New("private")

	attempts int
	isLeader bool

	Count  = sm.Read("count", (*Workflow).count)
	Expire = sm.Timer("expire", func(w *Workflow) *sm.Timers[string] { return &w.Expiry }, (*Workflow).expire)
	Charge = sm.Effect("charge", func(w *Workflow) *sm.Outbox[string] { return &w.Charges }, (*Workflow).charged)
	Second = sm.Upgrade(2, func(*Workflow, sm.Meta) error { return os.Remove("old") }) // want in the upgrade 2
	Third  = sm.Upgrade[*Workflow](3, nil)
)

func (w *Workflow) find(name string) error {
	return errors.Join(ErrMissing, ErrHandled, errPrivate, fmt.Errorf("%w: %v", ErrShort, ErrTranslated), w.find(name[1:]))
}

func (w *Workflow) count(name string) (int, error) {
	if w.Counts == nil {
		w.Counts = counts{}
	}
	w.Expiry.Delete(name) // want a read changes the state
	if err := w.find(name); !errors.Is(err, ErrHandled) {
		return 0, fmt.Errorf("%s: %w", name, err)
	}
	return 0, nil
}

func (w *Workflow) expire(m sm.Meta, name string) {
	w.Expiry.Set(name, time.Now()) // want in the timer "expire" -> expire
	if isLeader {                  // want package variable isLeader
		w.Charges.Add(m, name)
	}
}

func (w *Workflow) charged(_ sm.Meta, name string, _ int, err error) {
	switch {
	case errors.Is(err, ErrDeclined): // want never matches ErrDeclined
	case errors.Is(err, ErrShort):
		w.Counts[name] = attempts // want in the effect "charge" -> charged
	}
}

// charge and lead are not replicated, so they may do anything.
func charge(ctx context.Context, c sm.Caller, _, name string) (int, error) {
	if attempts++; attempts > os.Getpid() {
		return 0, sm.Permanent(ErrDeclined)
	}
	return Count.Call(ctx, c, name)
}

func lead(ctx context.Context, _ sm.Caller) {
	isLeader = true
	<-ctx.Done()
	os.Exit(0)
}

type declaration[S any] = sm.On[S]

func WorkflowService() server.Service {
	declarations := []declaration[*Workflow]{Count, Expire, Charge.Bind(charge), Second, Third}
	return server.Typed[*Workflow](func() *Workflow { return new(Workflow) }, declarations...).WhileLeader(lead)
}
