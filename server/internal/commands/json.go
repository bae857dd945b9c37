package commands

import (
	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/internal/value"
)

// JSONAnswer is the answer to a typed command as one line of JSON, without the end of the line.
type JSONAnswer struct {
	Text []byte
	// IsFailure says that the service has answered with an error. Text is then as [FailureJSON] writes it.
	IsFailure bool
	// IsBroken says that the answer could not be shown. Text is then an error too.
	IsBroken bool
}

// JSONOf converts an encoded answer.
func JSONOf(d *typed.Declaration, answer []byte) JSONAnswer {
	tree, failure, err := d.Tree(answer)
	switch {
	case err != nil:
		return JSONAnswer{Text: FailureJSON("ERR", err.Error(), nil), IsBroken: true}
	case failure != nil:
		return JSONAnswer{Text: FailureJSON(failure.Code, failure.Text, tree), IsFailure: true}
	}
	return JSONAnswer{Text: value.AppendJSON(nil, tree)}
}

// FailureJSON returns {"error": {"code": …, "text": …}}, with what the service has answered beside its error, if that is not nil.
func FailureJSON(code, text string, answer any) []byte {
	body := []value.Member{{Name: "error", Value: []value.Member{{Name: "code", Value: code}, {Name: "text", Value: text}}}}
	if answer != nil {
		body = append(body, value.Member{Name: "answer", Value: answer})
	}
	return value.AppendJSON(nil, body)
}
