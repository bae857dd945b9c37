package jsonform_test

import (
	"reflect"
	"testing"

	"github.com/connectraft/connect/internal/state/jsonform"
	"github.com/connectraft/connect/internal/state/value"
)

type withSecret struct {
	Name string
	Hash string `json:"-"`
}

type binarySecret struct{ Inner withSecret }

func (b binarySecret) MarshalBinary() ([]byte, error) { return []byte(b.Inner.Hash), nil }

func (b *binarySecret) UnmarshalBinary(data []byte) error {
	b.Inner.Hash = string(data)
	return nil
}

type plainSecret struct {
	Inner withSecret `connect:"plain"`
	Count int        `json:"-" connect:"plain"`
}

type secretFreeList struct {
	//lint:ignore SA5008 this tag names the field "-" instead of hiding it
	Name string `json:"-,"`
	Next *secretFreeList
}

func TestHasHidden(t *testing.T) {
	type inJSON struct {
		Inner plainSecret `connect:"json"` // this tag overrides those inside it
	}
	type plainThenDefault struct {
		First  withSecret `connect:"plain"`
		Second withSecret
	}
	for goType, want := range map[reflect.Type]bool{
		reflect.TypeFor[withSecret]():                  true,
		reflect.TypeFor[map[string][]*withSecret]():    true,
		reflect.TypeFor[map[withSecret]int]():          true,
		reflect.TypeFor[[2]struct{ A binarySecret }](): true,
		reflect.TypeFor[inJSON]():                      true,
		reflect.TypeFor[plainThenDefault]():            true,
		reflect.TypeFor[plainSecret]():                 false,
		reflect.TypeFor[secretFreeList]():              false,
		reflect.TypeFor[string]():                      false,
	} {
		of, err := value.Of(goType)
		if err != nil {
			t.Fatal(err)
		}
		if got := jsonform.Of(of).HasHidden(); got != want {
			t.Errorf("%v: got %t, want %t", goType, got, want)
		}
	}
}
