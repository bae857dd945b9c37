package kv_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"

	"store/kv"
)

func TestKV(t *testing.T) {
	smtest.Pedantic(t)
	apply, query := statemachine.Methods(kv.New)
	smtest.Check(t, kv.New, func(r *rand.Rand) (statemachine.Request, error) {
		key := fmt.Sprint(r.IntN(5)) // few keys, so that commands affect each other
		switch r.IntN(4) {
		case 0:
			return query.With(kv.Command{Key: key})
		case 1:
			return apply.With(kv.Command{Op: "delete", Key: key})
		}
		return apply.With(kv.Command{Op: "put", Key: key, Value: fmt.Sprint(r.Int())})
	})
}
