package server_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"strings"
	"testing"

	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

type (
	oneOutbox   struct{ First statemachine.Outbox[int] }
	twoOutboxes struct {
		First  statemachine.Outbox[int]
		Nested struct{ Second statemachine.Outbox[int] }
	}
)

// failingEffect never has a result, so the log contains no command with its name.
func failingEffect[S any](name string, outbox func(*S) *statemachine.Outbox[int]) statemachine.On[*S] {
	return statemachine.Effect(name, outbox, func(*S, statemachine.Meta, int, int, error) {}).
		Bind(func(context.Context, statemachine.Caller, string, int) (int, error) {
			return 0, errors.New("unavailable")
		})
}

func withEffect(name string) server.Service {
	return server.Typed(func() *oneOutbox { return new(oneOutbox) }, ignored[oneOutbox, bool]("touch"),
		failingEffect(name, func(s *oneOutbox) *statemachine.Outbox[int] { return &s.First }))
}

func withEffects(first, second string) server.Service {
	return server.Typed(func() *twoOutboxes { return new(twoOutboxes) }, ignored[twoOutboxes, bool]("touch"),
		failingEffect(first, func(s *twoOutboxes) *statemachine.Outbox[int] { return &s.First }),
		failingEffect(second, func(s *twoOutboxes) *statemachine.Outbox[int] { return &s.Nested.Second }))
}

func TestRenamedEffectIsRejected(t *testing.T) {
	onDirectory(t, func(d directory) {
		d.runs(withEffect("charge"), touched, func(t *testing.T, s *server.Server) {
			if got, err := s.Refusals(t.Context(), withEffect("payment")); !strings.Contains(fmt.Sprint(got), `"payment"`) {
				t.Errorf("upgrade check = %q, %v; want the renamed effect to be rejected", got, err)
			}
		})
		d.rejects(withEffect("payment"), `"charge"`, `"payment"`, "key")
		d.runs(withEffects("charge", "mail"))
		d.rejects(withEffects("mail", "charge"), `"charge"`, `"mail"`)
		d.runs(withEffect("charge")) // a rollback

		// Release 0.4 does not record the outbox of an effect.
		text, err := os.ReadFile(d.record())
		line, _, _ := strings.Cut(string(text), "\n")
		var record map[string]json.RawMessage
		d.must(errors.Join(err, json.Unmarshal([]byte(line), &record)))
		delete(record, "effects")
		record["program"] = json.RawMessage(`"0.4"`)
		text, err = json.Marshal(record)
		d.must(errors.Join(err, os.WriteFile(d.record(), fmt.Appendf(nil, "%s\n%08x\n", text, crc32.ChecksumIEEE(text)), 0o600)))
		d.rejects(withEffect("payment"), `"payment"`, "key")
		d.runs(withEffects("charge", "mail"))
	})
}
