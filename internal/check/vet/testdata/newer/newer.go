// Package newer calls the functions that Go 1.27 adds.
package newer

import (
	"crypto/mldsa"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"io"
	"math/rand/v2"
	"uuid"

	"github.com/connectraft/connect/statemachine"
)

type State struct{ Votes map[string]int }

var Write = statemachine.Write("write", func(s *State, _ statemachine.Meta, seed []byte) (ids []uuid.UUID, _ error) {
	ids = append(ids, uuid.New())   // want uuid.New is a random source
	ids = append(ids, uuid.NewV4()) // want random source
	ids = append(ids, uuid.NewV7()) // want random source
	ids = append(ids, uuid.Nil(), uuid.Max())
	s.Votes["seeded"] = rand.New(rand.NewPCG(1, 2)).N(5)

	key, _ := mldsa.GenerateKey(mldsa.MLDSA44()) // want random source
	seed, _ = key.Sign(nil, seed, nil)           // want random source
	seed, _ = key.SignDeterministic(seed, nil)

	var errs []error
	seed, _ = json.Marshal(s)                                                   // want encodes Go maps in random order
	errs = append(errs, json.MarshalWrite(io.Discard, s.Votes))                 // want json.Deterministic(true)
	errs = append(errs, json.MarshalEncode(jsontext.NewEncoder(io.Discard), s)) // want random order
	seed, _ = json.Marshal(s, jsontext.WithIndent(" "))                         // want random order
	seed, _ = json.Marshal(s, json.Deterministic(true))
	sorted := json.Deterministic(true)
	seed, _ = json.Marshal(s, sorted)
	seed, _ = json.Marshal(seed)
	s.Votes[string(seed)]++
	return ids, errors.Join(errs...)
})
