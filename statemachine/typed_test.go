package statemachine_test

import (
	"io"
	"testing"

	"github.com/connectraft/connect/statemachine"
)

// echo returns each command and query unchanged.
type echo struct{}

func (echo) Apply(_ statemachine.Meta, command string) (string, error) { return command, nil }
func (echo) Query(query string) (string, error)                        { return query, nil }
func (echo) Snapshot(io.Writer) error                                  { return nil }
func (echo) Restore(io.Reader) error                                   { return nil }

// plain is a codec that adds nothing to a command.
type plain struct{}

func (plain) AppendCommand(dst []byte, command string) []byte        { return append(dst, command...) }
func (plain) ParseCommand(src []byte) (string, error)                { return string(src), nil }
func (plain) AppendAnswer(dst []byte, result string, _ error) []byte { return append(dst, result...) }

// A custom codec may start its commands with any byte, including those that package server uses as format tags.
func TestCustomCodecMayUseAnyFirstByte(t *testing.T) {
	m := statemachine.FromStateMachine(echo{}, plain{})
	for first := range 256 {
		for _, command := range []string{string([]byte{byte(first)}), string([]byte{byte(first), 1, 2})} {
			response, err := m.Apply(statemachine.Meta{Index: 1}, []byte(command))
			if err != nil || string(response) != command {
				t.Errorf("command %q: %q, %v", command, response, err)
			}
			if response, err := m.Query([]byte(command)); err != nil || string(response) != command {
				t.Errorf("read %q: %q, %v", command, response, err)
			}
		}
	}
}
