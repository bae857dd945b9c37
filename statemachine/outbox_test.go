package statemachine_test

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/statemachine"
)

type mailer struct {
	Mails         statemachine.Outbox[[]string]
	Sent, Bounced int
}

func (s *mailer) mails() *statemachine.Outbox[[]string] { return &s.Mails }

func (s *mailer) mailed(_ statemachine.Meta, _ []string, sent int, err error) {
	s.Sent += sent
	if errors.Is(err, errBounced) {
		s.Bounced++
	}
}

var (
	errBounced = statemachine.NewError("BOUNCED", "bounced")
	mailEffect = statemachine.Effect("e-mail", (*mailer).mails, (*mailer).mailed)
	mailAdd    = statemachine.Write("add", func(s *mailer, m statemachine.Meta, to []string) (string, error) { return s.Mails.Add(m, to), nil })
)

func TestOutboxAppliesEachResultOnce(t *testing.T) {
	var state *mailer
	m, err := statemachine.NewMachine(func() *mailer { state = new(mailer); return state }, mailAdd, mailEffect)
	if err != nil {
		t.Fatal(err)
	}
	apply := func(request any, err error) {
		t.Helper()
		if err == nil {
			_, err = m.Apply(statemachine.Meta{Index: 1, Group: 7, Time: time.Unix(0, 500)}, request.(statemachine.Request).Command)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	result := typed.DeclarationOf(mailEffect).Effect.Result
	apply(mailAdd.With([]string{"ann"}))
	apply(mailAdd.With([]string{"bob"}))
	apply(result("e-mail-7-500-1", 0, statemachine.Permanent(errBounced)))

	// The snapshot has the pending first item, and a key counter that includes the completed second item.
	var snapshot bytes.Buffer
	write := contract.FreezeOf(m)
	apply(result("e-mail-7-500-0", 100, nil))
	if err := errors.Join(write(&snapshot), m.Restore(&snapshot)); err != nil {
		t.Fatal(err)
	}
	apply(mailAdd.With([]string{"cy"}))
	for _, key := range []string{"e-mail-7-500-0", "e-mail-7-500-0", "e-mail-7-500-1", "e-mail-8-500-2", "", "x"} {
		apply(result(key, 1, nil))
	}
	pending := maps.Collect(state.Mails.All())
	if state.Sent != 1 || state.Bounced != 1 || len(pending) != 1 || pending["e-mail-7-500-2"] == nil {
		t.Errorf("sent = %d, bounced = %d, pending = %v; want 1, 1 and only e-mail-7-500-2", state.Sent, state.Bounced, pending)
	}
}

func TestOutboxFull(t *testing.T) {
	var o statemachine.Outbox[int]
	for !o.Full() {
		o.Add(statemachine.Meta{}, o.Len())
	}
	o.DeleteFunc(func(_ string, n int) bool { return n == 0 })
	if o.Len() != 99_999 || o.Full() {
		t.Errorf("Len = %d, Full = %v; want 99999, false", o.Len(), o.Full())
	}
}

type selfEncodedMailer struct{ Mails statemachine.Outbox[int] }

func (*selfEncodedMailer) Snapshot(io.Writer) error { return nil }
func (*selfEncodedMailer) Restore(io.Reader) error  { return nil }

func outboxError[S any](declared ...statemachine.On[*S]) error {
	read := statemachine.Read("read", func(*S, int) (int, error) { return 0, nil })
	_, err := statemachine.NewMachine(func() *S { return new(S) }, append(declared, read)...)
	return err
}

func TestInvalidOutboxes(t *testing.T) {
	other := func(field func(*mailer) *statemachine.Outbox[[]string]) *statemachine.EffectOf[*mailer, []string, int] {
		return statemachine.Effect("other", field, (*mailer).mailed)
	}
	_, onDisk := statemachine.NewCommands[*mailer](mailEffect)
	for i, c := range []struct {
		err  error
		want string
	}{
		{outboxError[mailer](), "mailer.Mails"},
		{outboxError[mailer](mailEffect, other((*mailer).mails)), "other"},
		{outboxError[mailer](mailEffect, other(func(*mailer) *statemachine.Outbox[[]string] { return nil })), "other"},
		{outboxError[mailer](other(nil)), "nil function"},
		{outboxError[mailer](other((*mailer).mails).Limit(0, time.Second)), "Limit(0, 1s)"},
		{outboxError[struct {
			ByUser statemachine.Map[string, mailer]
		}](), "ByUser"},
		{outboxError[selfEncodedMailer](), "Connect encodes"},
		{onDisk, "Connect encodes"},
	} {
		if c.err == nil || !strings.Contains(c.err.Error(), c.want) {
			t.Errorf("case %d: got %v, want %q", i, c.err, c.want)
		}
	}
}
