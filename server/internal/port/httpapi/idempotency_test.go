package httpapi

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/engine/idempotency"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/server/internal/commands"
)

func TestIdempotencyKeyParsing(t *testing.T) {
	keyOf := func(values ...string) (*idempotency.Key, error) {
		r := httptest.NewRequest(http.MethodPost, "/pay", nil)
		r.Header[idempotencyHeader] = values
		r, err := withIdempotencyKey(r, &commands.Spec{Name: "pay", Kind: commands.Write, Declaration: new(typed.Declaration)}, nil)
		if err != nil {
			return nil, err
		}
		return idempotency.FromContext(r.Context()), nil
	}
	long := strings.Repeat("k", 1000)
	for header, want := range map[string]string{
		`k`: "k", `"k"`: "k", `"k";attempt=2`: "k", `"k"; a;b=-1.5;c="x;\"";d=t/k;e=:YQ==:;f=?1`: "k",
		`"a\"\\b"`: `a"\b`, `a;b=1`: "a;b=1", `a, b`: "a, b", "é": "é", long: long,
		`"a`: `"a`, `"a"b`: `"a"b`, `"a\b"`: `"a\b"`, `"é"`: `"é"`, `"a";B=1`: `"a";B=1`, `"a";b=`: `"a";b=`,
	} {
		key, err := keyOf(header, header)
		if err != nil {
			t.Fatalf("%s: %v", header, err)
		}
		if key.Canonical != idempotency.NewID("", "pay", want) {
			t.Errorf("header %s: canonical ID does not match key %s", header, want)
		}
		if key.ID != idempotency.NewID("", "pay", header) {
			t.Errorf("%s would not match the key that release 0.4 stored", header)
		}
	}
	for _, header := range []string{`""`, `"";a`, `"a", "b"`, `"a";p=1 ,b`, "a\nb"} {
		if _, err := keyOf(strings.Split(header, "\n")...); err == nil {
			t.Errorf("%q was accepted", header)
		}
	}
	if key, err := keyOf(""); key != nil || err != nil {
		t.Errorf("an empty header: got %v, %v, want no key", key, err)
	}
}
