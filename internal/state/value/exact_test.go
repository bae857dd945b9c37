package value_test

import (
	"bytes"
	"encoding/hex"
	"io"
	"math/big"
	"net"
	"reflect"
	"strings"
	"testing"
	"time"
)

// color marshals every unnamed value as red.
type color int

func (c color) MarshalText() ([]byte, error) {
	if c == 2 {
		return []byte("blue"), nil
	}
	return []byte("red"), nil
}

func (c *color) UnmarshalText(text []byte) error {
	*c = map[string]color{"red": 1, "blue": 2}[string(text)]
	return nil
}

// lower is converted to lower case when it is marshaled.
type lower string

func (l lower) MarshalBinary() ([]byte, error)  { return bytes.ToLower([]byte(l)), nil }
func (l *lower) UnmarshalBinary(b []byte) error { *l = lower(b); return nil }

// raw marshals to text that may be invalid UTF-8.
type raw []byte

func (r raw) MarshalText() ([]byte, error)  { return r, nil }
func (r *raw) UnmarshalText(b []byte) error { *r = bytes.Clone(b); return nil }

// Values with lossy marshalers must survive a snapshot exactly. Each is tested in every position, because some positions omit
// zero values.
func TestLossyMarshalersRoundTrip(t *testing.T) {
	short := net.IP{127, 0, 0, 9}
	checkAllPositions(t, short, short.To16(), net.IPv6loopback, nil)
	checkAllPositions(t, net.IPNet{IP: short, Mask: net.CIDRMask(8, 32)})
	checkAllPositions(t, struct{ net.IP }{short})
	checkAllPositions(t, struct{ *net.IP }{&short}, struct{ *net.IP }{})
	checkAllPositions[color](t, 0, 1, 2, 7)
	checkAllPositions[lower](t, "", "ann", "Ann")
	checkAllPositions(t, raw{0xff}, raw("four"))
	checkRoundTrip(t, map[color]int{0: 1, 1: 2, 7: 3})
	precise := new(big.Float).SetPrec(256).Quo(big.NewFloat(2), big.NewFloat(7))
	checkAllPositions(t, precise, big.NewFloat(0.1), new(big.Float), new(big.Float).SetInf(true), nil)
	checkAllPositions(t, big.Float{}, *new(big.Float).SetPrec(100), *new(big.Float).SetMode(big.ToZero))
	checkAllPositions(t, struct{ *big.Float }{precise}, struct{ *big.Float }{})
}

func checkAllPositions[T any](t *testing.T, values ...T) {
	t.Helper()
	type row struct{ First, Last T }
	for _, v := range values {
		checkRoundTrip(t, row{v, v})
		checkRoundTrip(t, map[int][]row{1: {{v, v}}})
	}
}

// A state uses the exact encoding only for values that their marshaler would change. Responses never use it.
func TestExactEncodingIsUsedOnlyInStates(t *testing.T) {
	short := net.IP{1, 2, 3, 4}
	for _, test := range []struct {
		value           any
		state, response string
	}{
		{short.To16(), "67312e322e332e34", "67312e322e332e34"},
		{short, "47312e322e332e34", "67312e322e332e34"},
		{color(1), "63726564", "63726564"},
		{color(0), "43726564", "63726564"},
		{color(7), "c607", "63726564"},
		{*new(big.Float).SetInt64(5), "6135", "6135"},
		{big.Float{}, "4130", "6130"},
	} {
		response, err := typeOf(t, test.value).Append(nil, variableOf(test.value))
		state := hex.EncodeToString(write(t, test.value))
		if err != nil || state != test.state || hex.EncodeToString(response) != test.response {
			t.Errorf("%#v: %s and %x, %v, want %s and %s", test.value, state, response, err, test.state, test.response)
		}
	}
	// All versions must decode a log entry identically.
	var ip net.IP
	if err := typeOf(t, ip).Parse(write(t, short), reflect.ValueOf(&ip).Elem()); err != nil || len(ip) != net.IPv6len {
		t.Errorf("the decoded IP has %d bytes, error %v; want 16", len(ip), err)
	}
}

// A key that embeds a time is accepted only if it is still equal after decoding.
func TestKeysThatEmbedATime(t *testing.T) {
	type day struct{ time.Time }
	at := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	checkRoundTrip(t, map[day]int{{at}: 1, {}: 2})
	lost := map[day]int{{at.In(time.FixedZone("CET", 3600))}: 1}
	if err := typeOf(t, lost).Write(io.Discard, variableOf(lost)); err == nil || !strings.Contains(err.Error(), "UTC") {
		t.Errorf("Write of a key with a time zone = %v, want an error that mentions UTC", err)
	}
}
