package client

import (
	"fmt"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/statemachine"
)

// Value returns the response of a RESP service as a Go value: an int64, a string, nil, or a []any of these. An
// application error is returned as an error of type [*statemachine.Error]. An error nested in an array becomes an
// element of the []any.
func (r Result) Value() (any, error) {
	v, err := resp.ParseReply(r.Answer)
	if err != nil {
		return nil, fmt.Errorf("client: %w", err)
	}
	v = convertErrors(v)
	if failed, ok := v.(*statemachine.Error); ok {
		return nil, failed
	}
	return v, nil
}

// convertErrors replaces each error reply in v with a [*statemachine.Error].
func convertErrors(v any) any {
	switch v := v.(type) {
	case resp.ErrorReply:
		return statemachine.ParseError(string(v))
	case []any:
		for i := range v {
			v[i] = convertErrors(v[i])
		}
	}
	return v
}
