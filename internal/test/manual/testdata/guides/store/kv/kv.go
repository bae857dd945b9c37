// Package kv is a key-value store. Both the server and its clients import it.
package kv

import (
	"errors"

	"github.com/connectraft/connect/statemachine"
)

// KV is the state. Its fields are exported, so that Connect can save them in snapshots.
type KV struct{ Values map[string]string }

// New returns the initial state.
func New() *KV { return &KV{Values: map[string]string{}} }

// Command is the argument of Apply and Query. Op is "put" or "delete", and Query ignores it.
type Command struct{ Op, Key, Value string }

// Validate rejects a bad command before it enters the log.
func (c Command) Validate() error {
	if c.Key == "" {
		return errors.New("the key is empty")
	}
	return nil
}

// Clients can match these errors with errors.Is.
var (
	ErrMissing   = statemachine.NewError("MISSING", "no such key")
	ErrOperation = statemachine.NewError("OPERATION", "the operation must be put or delete")
)

// Apply executes a write, and returns the key's previous value. It runs on every node, in log order.
func (kv *KV) Apply(meta statemachine.Meta, c Command) (string, error) {
	old := kv.Values[c.Key]
	switch c.Op {
	case "put":
		kv.Values[c.Key] = c.Value
	case "delete":
		delete(kv.Values, c.Key)
	default:
		return "", ErrOperation
	}
	return old, nil
}

// Query executes a read. It runs on one node, and must not change the state.
func (kv *KV) Query(c Command) (string, error) {
	value, exists := kv.Values[c.Key]
	if !exists {
		return "", ErrMissing
	}
	return value, nil
}
