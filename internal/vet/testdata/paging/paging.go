// Package paging gets advice, but has no errors.
package paging

import sm "github.com/connectraft/connect/statemachine"

var List = sm.Read("list", func(_ *int, a struct{ From []byte }) ([]byte, error) { return a.From, nil })
