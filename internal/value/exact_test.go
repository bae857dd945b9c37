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

// color writes every value without a name as red.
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

// lower loses the case of its letters.
type lower string

func (l lower) MarshalBinary() ([]byte, error)  { return bytes.ToLower([]byte(l)), nil }
func (l *lower) UnmarshalBinary(b []byte) error { *l = lower(b); return nil }

// raw has a text that need not be UTF-8.
type raw []byte

func (r raw) MarshalText() ([]byte, error)  { return r, nil }
func (r *raw) UnmarshalText(b []byte) error { *r = bytes.Clone(b); return nil }

// TestWhatMethodsLoseComesBack puts each value into a state in every position: some omit what is zero.
func TestWhatMethodsLoseComesBack(t *testing.T) {
	short := net.IP{127, 0, 0, 9}
	everywhere(t, short, short.To16(), net.IPv6loopback, nil)
	everywhere(t, net.IPNet{IP: short, Mask: net.CIDRMask(8, 32)})
	everywhere(t, struct{ net.IP }{short})
	everywhere(t, struct{ *net.IP }{&short}, struct{ *net.IP }{})
	everywhere[color](t, 0, 1, 2, 7)
	everywhere[lower](t, "", "ann", "Ann")
	everywhere(t, raw{0xff}, raw("four"))
	comesBack(t, map[color]int{0: 1, 1: 2, 7: 3})
	fine := new(big.Float).SetPrec(256).Quo(big.NewFloat(2), big.NewFloat(7))
	everywhere(t, fine, big.NewFloat(0.1), new(big.Float), new(big.Float).SetInf(true), nil)
	everywhere(t, big.Float{}, *new(big.Float).SetPrec(100), *new(big.Float).SetMode(big.ToZero))
	everywhere(t, struct{ *big.Float }{fine}, struct{ *big.Float }{})
}

func everywhere[T any](t *testing.T, values ...T) {
	t.Helper()
	type row struct{ First, Last T }
	for _, v := range values {
		comesBack(t, row{v, v})
		comesBack(t, map[int][]row{1: {{v, v}}})
	}
}

// TestFormsOfAState checks that only a value which would change has another form, and that answers never have.
func TestFormsOfAState(t *testing.T) {
	short := net.IP{1, 2, 3, 4}
	for _, test := range []struct {
		value         any
		state, answer string
	}{
		{short.To16(), "67312e322e332e34", "67312e322e332e34"},
		{short, "47312e322e332e34", "67312e322e332e34"},
		{color(1), "63726564", "63726564"},
		{color(0), "43726564", "63726564"},
		{color(7), "c607", "63726564"},
		{*new(big.Float).SetInt64(5), "6135", "6135"},
		{big.Float{}, "4130", "6130"},
	} {
		answer, err := typeOf(t, test.value).Append(nil, variableOf(test.value))
		state := hex.EncodeToString(write(t, test.value))
		if err != nil || state != test.state || hex.EncodeToString(answer) != test.answer {
			t.Errorf("%#v: %s and %x, %v, want %s and %s", test.value, state, answer, err, test.state, test.answer)
		}
	}
	// Nodes of every version have to read an entry of the log alike.
	var ip net.IP
	if err := typeOf(t, ip).Parse(write(t, short), reflect.ValueOf(&ip).Elem()); err != nil || len(ip) != net.IPv6len {
		t.Errorf("an argument has %d bytes, %v", len(ip), err)
	}
}

// TestKeysThatEmbedATime are written if they are found again.
func TestKeysThatEmbedATime(t *testing.T) {
	type day struct{ time.Time }
	at := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	comesBack(t, map[day]int{{at}: 1, {}: 2})
	lost := map[day]int{{at.In(time.FixedZone("CET", 3600))}: 1}
	if err := typeOf(t, lost).Write(io.Discard, variableOf(lost)); err == nil || !strings.Contains(err.Error(), "UTC") {
		t.Errorf("a key with a zone: %v", err)
	}
}
