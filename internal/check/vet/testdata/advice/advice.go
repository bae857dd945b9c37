// Package advice gets advice, but has no errors.
package advice

import sm "github.com/connectraft/connect/statemachine"

type args struct{ IDs []int }

var Count = sm.Read("count", func(_ *int, a args) (int, error) { return len(a.IDs), nil })
