package resp

import (
	"math"
	"testing"
)

// TestAppendEncodings checks the encoding of each type in RESP2 and RESP3.
func TestAppendEncodings(t *testing.T) {
	for _, test := range []struct {
		name   string
		value  func(v Version) []byte
		v2, v3 string
	}{
		{"null", func(v Version) []byte { return v.AppendNull(nil) }, "$-1\r\n", "_\r\n"},
		{"null array", func(v Version) []byte { return v.AppendNullArray(nil) }, "*-1\r\n", "_\r\n"},
		{"true", func(v Version) []byte { return v.AppendBool(nil, true) }, ":1\r\n", "#t\r\n"},
		{"false", func(v Version) []byte { return v.AppendBool(nil, false) }, ":0\r\n", "#f\r\n"},
		{"uint", func(v Version) []byte { return v.AppendUint(nil, math.MaxInt64) }, ":9223372036854775807\r\n",
			":9223372036854775807\r\n"},
		{"large uint", func(v Version) []byte { return v.AppendUint(nil, math.MaxUint64) },
			"$20\r\n18446744073709551615\r\n", "(18446744073709551615\r\n"},
		{"float", func(v Version) []byte { return v.AppendFloat(nil, -0.25) }, "$5\r\n-0.25\r\n", ",-0.25\r\n"},
		{"integral float", func(v Version) []byte { return v.AppendFloat(nil, 1e21) }, "$22\r\n1000000000000000000000\r\n",
			",1000000000000000000000\r\n"},
		{"infinite", func(v Version) []byte { return v.AppendFloat(nil, math.Inf(1)) }, "$3\r\ninf\r\n", ",inf\r\n"},
		{"negative infinite", func(v Version) []byte { return v.AppendFloat(nil, math.Inf(-1)) },
			"$4\r\n-inf\r\n", ",-inf\r\n"},
		{"not a number", func(v Version) []byte { return v.AppendFloat(nil, math.NaN()) }, "$3\r\nnan\r\n", ",nan\r\n"},
		{"verbatim", func(v Version) []byte { return v.AppendVerbatim(nil, "a\r\nb") },
			"$4\r\na\r\nb\r\n", "=8\r\ntxt:a\r\nb\r\n"},
		{"map", func(v Version) []byte { return v.AppendMap(nil, 3) }, "*6\r\n", "%3\r\n"},
		{"set", func(v Version) []byte { return v.AppendSet(nil, 3) }, "*3\r\n", "~3\r\n"},
		{"error", func(Version) []byte { return AppendError(nil, "ERR a\r\nb") }, "-ERR a  b\r\n", "-ERR a  b\r\n"},
		{"bulk", func(Version) []byte { return AppendBulk(nil, "") }, "$0\r\n\r\n", "$0\r\n\r\n"},
	} {
		if got := string(test.value(V2)); got != test.v2 {
			t.Errorf("%s in version 2: %q, want %q", test.name, got, test.v2)
		}
		if got := string(test.value(V3)); got != test.v3 {
			t.Errorf("%s in version 3: %q, want %q", test.name, got, test.v3)
		}
	}
}
