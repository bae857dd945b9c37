package jobs

import (
	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/statemachine"
)

var Inspect = statemachine.Read("inspect", func(tx *bbolt.Tx, _ struct{}) (int64, error) { return inspect(tx), nil })
