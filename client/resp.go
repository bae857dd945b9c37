package client

import (
	"fmt"
	"strconv"

	"github.com/tidwall/redcon"

	"github.com/connectraft/connect/statemachine"
)

// Value returns the response of a RESP service as a Go value: an int64, a string, nil, or a []any of these. An
// application error is returned as an error of type [*statemachine.Error]. An error nested in an array becomes an
// element of the []any.
func (r Result) Value() (any, error) {
	v, n, err := valueOf(r.Answer)
	if err == nil && n != len(r.Answer) {
		err = errNoRESP(r.Answer)
	}
	if err != nil {
		return nil, err
	}
	if failed, ok := v.(*statemachine.Error); ok {
		return nil, failed
	}
	return v, nil
}

func errNoRESP(b []byte) error { return fmt.Errorf("client: invalid RESP response: %.100q", b) }

// valueOf parses the first value in b, and returns it with its encoded size.
func valueOf(b []byte) (v any, size int, err error) {
	n, r := redcon.ReadNextRESP(b)
	if n == 0 {
		return nil, 0, errNoRESP(b)
	}
	switch r.Type {
	case redcon.Integer:
		v, err = strconv.ParseInt(string(r.Data), 10, 64)
	case redcon.Error:
		v = statemachine.ParseError(string(r.Data))
	case redcon.Array:
		v, err = valuesOf(r)
	default:
		if r.Data != nil { // else it is the null
			v = string(r.Data)
		}
	}
	return v, n, err
}

func valuesOf(r redcon.RESP) (any, error) {
	if r.Count < 0 {
		return nil, nil
	}
	list, rest := []any{}, r.Data
	for len(rest) > 0 {
		v, n, err := valueOf(rest)
		if err != nil {
			return nil, err
		}
		list, rest = append(list, v), rest[n:]
	}
	return list, nil
}
