package commands

import (
	"errors"
	"fmt"
	"strings"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/internal/value"
	"github.com/connectraft/connect/statemachine"
)

// NoDatabase is the error for a database that the service does not have.
const NoDatabase = "ERR DB index is out of range"

// EchoBytes bounds how much of a client's own words an error repeats.
const EchoBytes = 128

// WrongArity returns the error text of Redis, which client libraries know.
func WrongArity(name string) string {
	return "ERR wrong number of arguments for '" + name + "' command"
}

// WrongArity adds the usage of a typed command to the error text of Redis.
func (s *Spec) WrongArity() string {
	if s.Declaration == nil {
		return WrongArity(s.RedisName())
	}
	return WrongArity(s.Name) + ", want: " + s.Declaration.Usage()
}

// Unknown returns the error text of Redis for an unknown command.
func Unknown(name []byte, args [][]byte) string {
	var b strings.Builder
	fmt.Fprintf(&b, "ERR unknown command '%s', with args beginning with: ",
		name[:min(len(name), EchoBytes)])
	for echoed, i := 0, 0; i < len(args) && echoed < EchoBytes; i++ {
		arg := args[i][:min(len(args[i]), EchoBytes-echoed)]
		fmt.Fprintf(&b, "'%s' ", arg)
		echoed += len(arg) + 3
	}
	return b.String()
}

// AppendError appends an error of the service.
func AppendError(dst []byte, err error) []byte {
	return resp.AppendError(dst, ErrorText(err))
}

// ExactError is an error whose text is already in RESP form.
type ExactError string

func (e ExactError) Error() string { return string(e) }

// ErrorText returns an error of the service in RESP form. The code is that of a statemachine.Error, or the first word
// of the text if that is in capitals, or else ERR.
func ErrorText(err error) string {
	text := err.Error()
	if e, ok := errors.AsType[*statemachine.Error](err); ok {
		return e.Code() + " " + text
	}
	if _, ok := err.(ExactError); ok {
		return text
	}
	word, _, _ := strings.Cut(text, " ")
	if word == "" || strings.Trim(word, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") != "" {
		return "ERR " + text
	}
	return text
}

// ForClient is typed.Failure.ForClient for an answer in RESP.
func ForClient(answer []byte) []byte {
	if typed.ClusterCodeIn(answer) == "" {
		return answer
	}
	return append([]byte("-ERR "), answer[1:]...)
}

// RefusalText returns an error in the arguments of a typed command in RESP form.
func RefusalText(err error) string {
	if e, ok := errors.AsType[*statemachine.Error](err); ok {
		return e.Code() + " " + err.Error()
	}
	return "ERR " + err.Error()
}

// AppendTypedAnswer appends the answer to a typed command in RESP: a struct is a map with the names of its fields.
func AppendTypedAnswer(dst []byte, v resp.Version, d *typed.Declaration, answer []byte) []byte {
	tree, failure, err := d.Tree(answer)
	switch {
	case err != nil:
		return AppendError(dst, err)
	case failure != nil:
		return resp.AppendError(dst, failure.Code+" "+failure.Text)
	}
	return AppendTree(dst, v, tree)
}

// AppendTree appends a value made of the types that value.Type.Tree returns.
func AppendTree(dst []byte, v resp.Version, tree any) []byte {
	switch t := tree.(type) {
	case bool:
		return v.AppendBool(dst, t)
	case int64:
		return resp.AppendInt(dst, t)
	case uint64:
		return v.AppendUint(dst, t)
	case float64:
		return v.AppendFloat(dst, t)
	case string:
		return resp.AppendBulk(dst, t)
	case []byte:
		if t != nil {
			return resp.AppendBulk(dst, t)
		}
	case []any:
		dst = resp.AppendArray(dst, len(t))
		for _, item := range t {
			dst = AppendTree(dst, v, item)
		}
		return dst
	case []value.Member:
		dst = v.AppendMap(dst, len(t))
		for _, m := range t {
			dst = AppendTree(resp.AppendBulk(dst, m.Name), v, m.Value)
		}
		return dst
	case value.Set:
		dst = v.AppendSet(dst, len(t))
		for _, item := range t {
			dst = resp.AppendBulk(dst, item)
		}
		return dst
	}
	return v.AppendNull(dst)
}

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
