package value_test

import (
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/state/value"
)

func TestUnsupportedTypeOfAnotherModuleGetsAdvice(t *testing.T) {
	type (
		nested  struct{ All []*bbolt.Options }
		sibling struct {
			Stats bbolt.BucketStats
			Ready chan int
		}
	)
	for typ, owner := range map[reflect.Type]string{
		reflect.TypeFor[nested]():       "bbolt.Options",
		reflect.TypeFor[bbolt.Logger](): "bbolt.Logger",
		reflect.TypeFor[sibling]():      "",
		reflect.TypeFor[slog.Logger]():  "",
	} {
		_, err := value.Of(typ)
		if err == nil {
			t.Fatalf("%v is accepted", typ)
		}
		if hasAdvice := strings.Contains(err.Error(), value.ForeignAdvice(owner)); hasAdvice != (owner != "") {
			t.Errorf("%v: got %v, want advice for %q", typ, err, owner)
		}
	}
}

func TestForeignTypes(t *testing.T) {
	type state struct {
		Stats map[string]*bbolt.BucketStats
		Level slog.Level
	}
	typ, err := value.Of(reflect.TypeFor[state]())
	if err != nil {
		t.Fatal(err)
	}
	if got, want := typ.ForeignTypes(), []string{"bbolt.BucketStats"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
