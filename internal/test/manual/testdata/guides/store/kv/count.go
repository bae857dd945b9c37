package kv

import "github.com/connectraft/connect/statemachine"

// Count is a read without arguments that returns the number of keys.
var Count = statemachine.Read("count", func(kv *KV, _ struct{}) (int, error) { return len(kv.Values), nil })
