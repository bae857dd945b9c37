package main

import (
	"encoding/gob"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

// This file tests snapshot methods that follow the rules of docs/services.md, and the Hash in the comment of statemachine.Hasher.

type Command struct{ Op, Key, Value string }

func (c Command) Validate() error {
	if c.Key == "" {
		return errors.New("the key is empty")
	}
	return nil
}

var ErrMissing = statemachine.NewError("MISSING", "no such key")

func (kv *KV) Apply(meta statemachine.Meta, c Command) (string, error) {
	old, exists := kv.values[c.Key]
	switch c.Op {
	case "put":
		kv.values[c.Key] = c.Value
	case "delete":
		if meta.Version >= 2 && !exists {
			return "", ErrMissing
		}
		delete(kv.values, c.Key)
	default:
		return "", fmt.Errorf("unknown operation %q", c.Op)
	}
	return old, nil
}

var (
	Count    = statemachine.Read("count", func(kv *KV, _ struct{}) (int, error) { return len(kv.values), nil })
	Version2 = statemachine.Upgrade[*KV](2, nil)
)

func service() server.Service { return server.New(newKV, Count, Version2) }

type KV struct{ values map[string]string }

func newKV() *KV { return &KV{map[string]string{}} }

func (kv *KV) Query(c Command) (string, error) { return kv.values[c.Key], nil }

func (kv *KV) Snapshot(w io.Writer) error {
	encoder := gob.NewEncoder(w)
	for key, value := range kv.values {
		if err := encoder.Encode([2]string{key, value}); err != nil {
			return err
		}
	}
	return nil
}

func (kv *KV) Restore(r io.Reader) error {
	*kv = KV{values: map[string]string{}} // discard what the constructor has set
	for decoder := gob.NewDecoder(r); ; {
		var pair [2]string
		if err := decoder.Decode(&pair); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		kv.values[pair[0]] = pair[1]
	}
}

func (kv *KV) Hash() (sum uint64) {
	for key, value := range kv.values {
		sum += uint64(crc32.ChecksumIEEE([]byte(key + "\x00" + value)))
	}
	return sum + 1 // 0 would skip the comparison
}

func TestKV(t *testing.T) {
	t.Setenv("CONNECT_SEED", "1") // enough to keep the guide correct
	smtest.Pedantic(t)
	smtest.Declare(t, Version2)
	apply, query := statemachine.Methods(newKV)
	smtest.Check(t, newKV, func(r *rand.Rand) (statemachine.Request, error) {
		key := fmt.Sprint(r.IntN(5))
		switch r.IntN(4) {
		case 0:
			return query.With(Command{Key: key})
		case 1:
			return apply.With(Command{Op: "delete", Key: key})
		}
		return apply.With(Command{Op: "put", Key: key, Value: fmt.Sprint(r.Int())})
	})
}

func TestKVIsValid(t *testing.T) {
	if _, err := service().NewMachine(); err != nil {
		t.Error(err)
	}
}
