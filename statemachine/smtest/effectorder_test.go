package smtest_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

func TestCheckFollowsEffectPolicies(t *testing.T) {
	t.Setenv("CONNECT_SEED", "1")
	type stream struct {
		Added, Completed int
		Items            statemachine.Outbox[int]
	}
	add := statemachine.Write("add", func(s *stream, m statemachine.Meta, _ int) (int, error) {
		s.Added++
		s.Items.Add(m, s.Added)
		return s.Items.TenantLen("1"), nil
	})
	effect := func() *statemachine.EffectOf[*stream, int, int] {
		return statemachine.Effect("send", func(s *stream) *statemachine.Outbox[int] { return &s.Items },
			func(s *stream, _ statemachine.Meta, n, _ int, err error) {
				s.Completed++
				if errors.Is(err, statemachine.ErrAbandoned) {
					panic("abandoned")
				}
				if n != s.Completed {
					panic("out of order")
				}
			})
	}
	same := func(int) string { return "1" }
	for name, c := range map[string]struct {
		effect statemachine.On[*stream]
		want   []string
	}{
		"unordered":  {effect(), []string{"panic: out of order"}},
		"ordered":    {effect().OrderBy(same).Tenant(same), nil},
		"expiring":   {effect().OrderBy(same).MaxAge(time.Hour), []string{"panic: abandoned"}},
		"cancelable": {effect().OrderBy(same).Cancelable(), []string{"panic: abandoned"}},
		"panicking":  {effect().OrderBy(func(n int) string { return fmt.Sprint(n / (n - 1)) }), []string{"OrderBy"}},
	} {
		t.Run(name, func(t *testing.T) {
			smtest.Declare(t, c.effect)
			r := &recorder{TB: t}
			smtest.Check(r, func() *stream { return new(stream) }, func(*rand.Rand) (statemachine.Request, error) { return add.With(0) })
			wantFailure(t, r, c.want...)
		})
	}
}
