package resp_test

import (
	"bufio"
	"errors"
	"reflect"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/connectraft/connect/internal/protocol/resp"
)

func smallReader(s string) *bufio.Reader {
	return bufio.NewReaderSize(iotest.OneByteReader(strings.NewReader(s)), 16)
}

func TestReplies(t *testing.T) {
	long := strings.Repeat("ab\r\n", 25)
	for encoded, want := range map[string]any{
		"+OK\r\n":                        "OK",
		":-12\r\n":                       int64(-12),
		"$0\r\n\r\n":                     "",
		"$100\r\n" + long + "\r\n":       long,
		"$-1\r\n":                        nil,
		"*-1\r\n":                        nil,
		"*0\r\n":                         []any{},
		"-NO\r\n":                        resp.ErrorReply("NO"),
		"*2\r\n*1\r\n-NO\r\n$1\r\nx\r\n": []any{[]any{resp.ErrorReply("NO")}, "x"},
	} {
		if got, err := resp.ParseReply([]byte(encoded)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("ParseReply(%q) = %v, %v", encoded, got, err)
		}
		var wantErr error
		if strings.Contains(encoded, "-NO") {
			wantErr = resp.ErrorReply("NO")
		}
		r := smallReader(encoded + encoded)
		if err := resp.SkipReply(r); !errors.Is(err, wantErr) {
			t.Errorf("SkipReply(%q) = %v", encoded, err)
		}
		if got, err := resp.ReadReply(r); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("ReadReply(%q) = %v, %v", encoded, got, err)
		}
		if _, err := resp.ParseReply([]byte(encoded + "+")); err == nil {
			t.Errorf("ParseReply accepted a byte after %q", encoded)
		}
		for size := range len(encoded) {
			expectInvalidReply(t, encoded[:size])
		}
	}
	for _, invalid := range []string{"\n", "\r\n", "+OK\n", "?\r\n", ":x\r\n", "$-2\r\n", "$1\r\nab\r\n", "$2147483647\r\n", "*2147483647\r\n"} {
		expectInvalidReply(t, invalid)
	}
}

func expectInvalidReply(t *testing.T, encoded string) {
	t.Helper()
	if got, err := resp.ParseReply([]byte(encoded)); err == nil {
		t.Errorf("ParseReply(%q) = %v, want an error", encoded, got)
	}
	if err := resp.SkipReply(smallReader(encoded)); err == nil || errors.Is(err, resp.ErrorReply("NO")) {
		t.Errorf("SkipReply(%q) = %v, want a syntax or read error", encoded, err)
	}
}

func TestSkipReplyDoesNotAllocate(t *testing.T) {
	r := bufio.NewReader(strings.NewReader(strings.Repeat("*3\r\n+OK\r\n:1000\r\n$5\r\nhello\r\n", 101)))
	allocations := testing.AllocsPerRun(100, func() {
		if err := resp.SkipReply(r); err != nil {
			t.Fatal(err)
		}
	})
	if allocations > 0 {
		t.Errorf("%v allocations per reply, want 0", allocations)
	}
}
