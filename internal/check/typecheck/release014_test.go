package typecheck

import (
	"reflect"
	"testing"

	"github.com/connectraft/connect/internal/state/typediff"
	"github.com/connectraft/connect/internal/state/value"
)

type goldenItem struct {
	Name  string
	Price int `json:"unit_price"`
}

func storedLayoutOf[T any](t *testing.T) value.Layout {
	of, err := value.Of(reflect.TypeFor[T]())
	if err != nil {
		t.Fatal(err)
	}
	return of.StoredLayout()
}

// The golden file has goldenItem as its state, and as the arguments of "put". It adds the JSON names. Never regenerate it.
func TestRelease014Types(t *testing.T) {
	type (
		renamed struct {
			Name string
			Cost int `json:"unit_price"`
		}
		replaced struct {
			Name  string
			Stock int
		}
	)
	record, err := Read("testdata/release-0.14")
	if err != nil || record == nil {
		t.Fatalf("got no record, error %v", err)
	}
	for _, layout := range []value.Layout{record.State, record.Writes["put"]} {
		if got := typediff.CompareStored(layout, storedLayoutOf[renamed](t)).Differences; len(got) > 0 {
			t.Errorf("a field with its old JSON name: %s", got[0].What)
		}
		if got := typediff.CompareStored(layout, storedLayoutOf[replaced](t)).Differences; len(got) != 1 {
			t.Errorf("a replaced field has %d differences, want 1", len(got))
		}
	}
}

// Members exchange state files only if this digest is equal, and release 0.13 has no JSON names.
func TestDigestWithoutJSONNames(t *testing.T) {
	of, _ := value.Of(reflect.TypeFor[goldenItem]())
	plain := Types{State: of.Layout(), Writes: map[string]value.Layout{"put": of.Layout()}}
	named := Types{State: of.StoredLayout(), Writes: map[string]value.Layout{"put": of.StoredLayout()}}
	if named.Digest() == plain.Digest() || named.RemoveJSONNames().Digest() != plain.Digest() {
		t.Error("the digest must cover the JSON names, unless they are removed")
	}
}
