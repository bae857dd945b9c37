package typed_test

import (
	"testing"

	"github.com/connectraft/connect/internal/state/txn"
	"github.com/connectraft/connect/internal/state/typed"
)

func TestChecksumWithoutWording(t *testing.T) {
	inTransaction := func(response string) string {
		return string(txn.AppendResponses(nil, []txn.Response{{Outcome: txn.Written, Bytes: []byte(response)}}))
	}
	for name, c := range map[string]struct {
		a, b    string
		isEqual bool
	}{
		"string":              {"\x00\x62no", "\x00\x63yes", true},
		"field":               {"\x00\x82\x07\x62no", "\x00\x82\x07\x63yes", true},
		"number beside it":    {"\x00\x82\x07\x62no", "\x00\x82\x08\x62no", false},
		"empty string":        {"\x00\x60", "\x00\x62no", false},
		"decimal":             {"\x00\x64-1.5", "\x00\x64-2.5", false},
		"bytes":               {"\x00\x42no", "\x00\x43yes", false},
		"RESP simple string":  {"+OK\r\n", "+DONE\r\n", true},
		"RESP bulk string":    {"*2\r\n$4\r\na\r\nb\r\n:1\r\n", "*2\r\n$2\r\nno\r\n:1\r\n", true},
		"RESP integer":        {"*2\r\n$2\r\nno\r\n:1\r\n", "*2\r\n$2\r\nno\r\n:2\r\n", false},
		"RESP decimal":        {"$2\r\n10\r\n", "$2\r\n11\r\n", false},
		"RESP null":           {"$-1\r\n", "$2\r\nno\r\n", false},
		"RESP error code":     {"*1\r\n-FULL a\r\n", "*1\r\n-GONE a\r\n", false},
		"truncated RESP":      {"$9\r\nno", "$9\r\nye", false},
		"RESP in transaction": {inTransaction("+OK\r\n"), inTransaction("+DONE\r\n"), true},
	} {
		a, b := []byte(c.a), []byte(c.b)
		if got := typed.ChecksumWithoutWording(a) == typed.ChecksumWithoutWording(b); got != c.isEqual {
			t.Errorf("%s: the checksums are equal: %v, want %v", name, got, c.isEqual)
		}
		if typed.ResponseChecksum(a) == typed.ResponseChecksum(b) {
			t.Errorf("%s: the full checksums are equal", name)
		}
	}
}
