package txn_test

import (
	"bytes"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/connectraft/connect/internal/state/txn"
)

func samples() []txn.Txn {
	return []txn.Txn{
		{},
		{Guard: txn.Guard{After: math.MaxUint64}},
		{Guard: txn.Guard{Keys: []txn.Key{{Name: "a", Version: math.MaxUint64}, {}}},
			Parts: []txn.Part{{true, []byte("get")}}},
		{Parts: []txn.Part{{false, bytes.Repeat([]byte("x"), 300)}, {true, []byte{}}, {false, []byte{5}}}},
	}
}

func TestTransactionRoundTrip(t *testing.T) {
	for _, b := range samples() {
		encoded := b.Append(nil)
		got, err := txn.Parse(encoded)
		if err != nil || !txn.Is(encoded) || !reflect.DeepEqual(*got, b) {
			t.Errorf("round trip of %+v = %+v, %v", b, got, err)
		}
		for n := range encoded {
			if got, err := txn.Parse(encoded[:n]); err == nil {
				t.Errorf("Parse(first %d bytes of %+v) = %+v, want an error", n, b, got)
			}
		}
		if _, err := txn.Parse(append(encoded, 0)); err == nil {
			t.Errorf("Parse accepted %+v with a trailing byte", b)
		}
	}
}

func TestResponsesRoundTrip(t *testing.T) {
	want := []txn.Response{{txn.Written, []byte("a")}, {txn.Read, []byte{}}, {txn.Panicked, []byte{}}}
	got, ok, err := txn.ParseResponses(txn.AppendResponses(nil, want))
	if err != nil || !ok || !reflect.DeepEqual(got, want) {
		t.Errorf("round trip of %v = %v, %v, %v", want, got, ok, err)
	}
	if got, ok, err := txn.ParseResponses(txn.AppendAborted(nil)); err != nil || ok || got != nil {
		t.Errorf("ParseResponses(aborted) = %v, %v, %v; want nil, false, nil", got, ok, err)
	}
	for _, bad := range []string{"", "+OK\r\n", "\x10\x00", "\x10\x00\x05a"} {
		if got, _, err := txn.ParseResponses([]byte(bad)); err == nil {
			t.Errorf("ParseResponses(%q) = %v, want an error", bad, got)
		}
	}
}

func TestVersions(t *testing.T) {
	keys := []string{"a", "", "long"}
	query := txn.AppendVersionsOf(nil, keys)
	response := txn.Versions(query, func(key string) uint64 { return uint64(len(key)) << 40 })
	got, err := txn.ParseVersions(response, len(keys))
	if want := []uint64{1 << 40, 0, 4 << 40}; err != nil || !txn.IsVersionsOf(query) || !slices.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
	response = txn.Versions(query, nil)
	if got, err := txn.ParseVersions(response, len(keys)); got != nil || err != nil {
		t.Errorf("a service without versions: %v, %v", got, err)
	}
	if got, err := txn.ParseVersions([]byte{1, 2}, len(keys)); err == nil {
		t.Errorf("ParseVersions with two versions for three keys = %v, want an error", got)
	}
}

// FuzzTransaction checks that parsed transactions round-trip, and that invalid counts cause no panic or large allocation.
func FuzzTransaction(f *testing.F) {
	for _, b := range samples() {
		f.Add(b.Append(nil))
	}
	f.Fuzz(checkRoundTrip)
}

func checkRoundTrip(t *testing.T, encoded []byte) {
	_, _, _ = txn.ParseResponses(encoded)
	b, err := txn.Parse(encoded)
	if err != nil {
		return
	}
	again, err := txn.Parse(b.Append(nil))
	if err != nil || !reflect.DeepEqual(b, again) {
		t.Fatalf("Parse(% x) = %+v, but its round trip = %+v, %v", encoded, b, again, err)
	}
}

func TestGarbageNeverPanics(t *testing.T) {
	random := rand.New(rand.NewPCG(5, 6))
	for range 50_000 {
		all := samples()
		encoded := all[random.IntN(len(all))].Append(nil)
		for range 1 + random.IntN(3) {
			encoded[random.IntN(len(encoded))] = byte(random.Uint32())
		}
		checkRoundTrip(t, encoded[:1+random.IntN(len(encoded))])
	}
}
