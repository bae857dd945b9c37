package server

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/statemachine"
)

type colour string

type seat struct {
	Row  int
	Who  *string `json:"holder"`
	Free bool
}

func TestResponseEncoding(t *testing.T) {
	ann := "ann"
	tests := []struct {
		response any
		v2, v3   string // v3 = "" is the same as v2
	}{
		{nil, "$-1\r\n", "_\r\n"},
		{1, ":1\r\n", ""},
		{int64(-5), ":-5\r\n", ""},
		{uint64(1<<63 - 1), ":9223372036854775807\r\n", ""},
		{uint64(1<<64 - 1), "$20\r\n18446744073709551615\r\n", "(18446744073709551615\r\n"},
		{true, ":1\r\n", "#t\r\n"},
		{false, ":0\r\n", "#f\r\n"},
		{1.5, "$3\r\n1.5\r\n", ",1.5\r\n"},
		{"text", "$4\r\ntext\r\n", ""},
		{"", "$0\r\n\r\n", ""},
		{Simple("OK"), "+OK\r\n", ""},
		{Verbatim("a\nb"), "$3\r\na\nb\r\n", "=7\r\ntxt:a\nb\r\n"},
		{Formatted{"mkd", "a"}, "$1\r\na\r\n", "=5\r\nmkd:a\r\n"},
		{Formatted{"m", "a"}, "$1\r\na\r\n", "=5\r\nm  :a\r\n"},
		{Formatted{"markdown", "a"}, "$1\r\na\r\n", "=5\r\nmar:a\r\n"},
		{BigNumber("-12"), "$3\r\n-12\r\n", "(-12\r\n"},
		{[]BigNumber{"1\r\n"}, "*1\r\n$3\r\n1\r\n\r\n", "*1\r\n(1  \r\n"},
		{Double("1e+17"), "$5\r\n1e+17\r\n", ",1e+17\r\n"},
		{[]Double{"1\r\n"}, "*1\r\n$3\r\n1\r\n\r\n", "*1\r\n,1  \r\n"},
		{ExactError("my\nown"), "-my own\r\n", ""},
		{[]byte("b"), "$1\r\nb\r\n", ""},
		{[]byte(nil), "$-1\r\n", "_\r\n"},
		{[]string{"a", "b"}, "*2\r\n$1\r\na\r\n$1\r\nb\r\n", ""},
		{[][]byte{[]byte("a"), nil}, "*2\r\n$1\r\na\r\n$-1\r\n", "*2\r\n$1\r\na\r\n_\r\n"},
		{[]any{1, nil, []any{"x"}}, "*3\r\n:1\r\n$-1\r\n*1\r\n$1\r\nx\r\n", "*3\r\n:1\r\n_\r\n*1\r\n$1\r\nx\r\n"},
		{Map{"a", 1, "b", nil}, "*4\r\n$1\r\na\r\n:1\r\n$1\r\nb\r\n$-1\r\n", "%2\r\n$1\r\na\r\n:1\r\n$1\r\nb\r\n_\r\n"},
		{Set{"b", "a"}, "*2\r\n$1\r\nb\r\n$1\r\na\r\n", "~2\r\n$1\r\nb\r\n$1\r\na\r\n"},
		{Pairs{"a", 1.5, "b", 2.0}, "*4\r\n$1\r\na\r\n$3\r\n1.5\r\n$1\r\nb\r\n$1\r\n2\r\n",
			"*2\r\n*2\r\n$1\r\na\r\n,1.5\r\n*2\r\n$1\r\nb\r\n,2\r\n"},
		{PairedMap{"a", 1, "b", 2}, "*2\r\n*2\r\n$1\r\na\r\n:1\r\n*2\r\n$1\r\nb\r\n:2\r\n", "%2\r\n$1\r\na\r\n:1\r\n$1\r\nb\r\n:2\r\n"},
		{Pairs{}, "*0\r\n", ""},
		{fmt.Errorf("value is bad"), "-ERR value is bad\r\n", ""},
		{fmt.Errorf("WRONGTYPE of\r\nvalue"), "-WRONGTYPE of  value\r\n", ""},
		{fmt.Errorf("no: %w", statemachine.NewError("TAKEN", "by ann")), "-TAKEN no: by ann\r\n", ""},
		{int8(-1), ":-1\r\n", ""},
		{uint32(7), ":7\r\n", ""},
		{float32(0.1), "$3\r\n0.1\r\n", ",0.1\r\n"},
		{colour("red"), "$3\r\nred\r\n", ""},
		{json.RawMessage("{}"), "$2\r\n{}\r\n", ""},
		{[2]byte{'o', 'k'}, "$2\r\nok\r\n", ""},
		{[]int{1, 2}, "*2\r\n:1\r\n:2\r\n", ""},
		{[]Simple{"a"}, "*1\r\n+a\r\n", ""},
		{big.NewInt(-5), "$2\r\n-5\r\n", "(-5\r\n"},
		{(*big.Int)(nil), "$-1\r\n", "_\r\n"},
		{90 * time.Second, "$5\r\n1m30s\r\n", ""},
		{time.Unix(0, 5), "$30\r\n1970-01-01T00:00:00.000000005Z\r\n", ""},
		{time.Time{}, "$-1\r\n", "_\r\n"},
		{map[string]int{"b": 2, "a": 1}, "*4\r\n$1\r\na\r\n:1\r\n$1\r\nb\r\n:2\r\n",
			"%2\r\n$1\r\na\r\n:1\r\n$1\r\nb\r\n:2\r\n"},
		{map[string]any{"a": nil}, "*2\r\n$1\r\na\r\n$-1\r\n", "%1\r\n$1\r\na\r\n_\r\n"},
		{map[string]struct{}{"b": {}, "a": {}}, "*2\r\n$1\r\na\r\n$1\r\nb\r\n", "~2\r\n$1\r\na\r\n$1\r\nb\r\n"},
		{seat{1, &ann, true}, "*6\r\n$3\r\nrow\r\n:1\r\n$6\r\nholder\r\n$3\r\nann\r\n$4\r\nfree\r\n:1\r\n",
			"%3\r\n$3\r\nrow\r\n:1\r\n$6\r\nholder\r\n$3\r\nann\r\n$4\r\nfree\r\n#t\r\n"},
		{&seat{Row: 2}, "*6\r\n$3\r\nrow\r\n:2\r\n$6\r\nholder\r\n$-1\r\n$4\r\nfree\r\n:0\r\n",
			"%3\r\n$3\r\nrow\r\n:2\r\n$6\r\nholder\r\n_\r\n$4\r\nfree\r\n#f\r\n"},
	}
	for _, test := range tests {
		if got, ok := appendAnswer(nil, resp.V2, test.response); !ok || string(got) != test.v2 {
			t.Errorf("%#v: got %q, %v; want %q", test.response, got, ok, test.v2)
		}
		if test.v3 == "" {
			test.v3 = test.v2
		}
		if got, ok := appendAnswer(nil, resp.V3, test.response); !ok || string(got) != test.v3 {
			t.Errorf("%#v in version 3: got %q, %v; want %q", test.response, got, ok, test.v3)
		}
	}
}

type ring struct{ Next *ring }

// Unencodable types are rejected when a service is declared. Values behind interfaces can only be rejected when they are encoded.
func TestUnencodableResponses(t *testing.T) {
	cycle := &ring{}
	cycle.Next = cycle
	for _, response := range []any{1i, struct{}{}, []any{struct{}{}}, map[string]any{"a": func() {}},
		struct{ a int }{1}, cycle, []any{[]any{make(chan int)}}} {
		if got, ok := appendAnswer(nil, resp.V2, response); ok {
			t.Errorf("%T: got %.100q, want an encoding failure", response, got)
		}
	}
	for want, response := range map[string]any{
		"complex128":         map[string][]complex128{},
		"chan int":           &struct{ C chan int }{},
		"unexported field a": [1]struct{ a int }{},
		"without fields":     struct{}{},
		"func()":             map[string]func(){},
	} {
		if problem := findUnencodable(reflect.TypeOf(response), nil); !strings.Contains(problem, want) {
			t.Errorf("%T: %q, want %q", response, problem, want)
		}
	}
	for _, response := range []any{ring{}, errors.New("x"), map[string]struct{}{}, time.Now(), big.NewInt(1),
		seat{}, []any{}} {
		if problem := findUnencodable(reflect.TypeOf(response), nil); problem != "" {
			t.Errorf("findUnencodable(%T) = %s, want no problem", response, problem)
		}
	}
}

func TestTimeoutResponseOfWouldBlock(t *testing.T) {
	if final, ok := TimeoutResponse(RetryWith(WouldBlock(time.Second, NullArray, "k"), "k")); final != NullArray || !ok {
		t.Errorf("got %v, %v; want the null array", final, ok)
	}
	for _, err := range []error{nil, errors.New("another")} {
		if _, ok := TimeoutResponse(err); ok {
			t.Errorf("TimeoutResponse(%v) reports true, want false", err)
		}
	}
}
