package statemachine

import (
	"fmt"
	"runtime/debug"
	"time"

	"github.com/connectraft/connect/internal/typed/block"
)

// Versioner is an optional capability of a state, or of a [StateMachine]: it tells whether what is stored under a key
// has changed. With it the WATCH of the Redis protocol watches single keys. Without it, any command that is applied
// after WATCH makes EXEC give up, so a transaction may have to be tried many times on a busy service.
type Versioner interface {
	// Version returns a number that stays the same as long as what is stored under the key does, and is most likely
	// another one after a change, such as a hash of the value or the [Meta.Index] of its last change. It is called while
	// commands are applied, and decides whether some of them are: like Apply it depends on the state alone.
	Version(key string) uint64
}

func versionOf(state any) func(key string) (uint64, bool) {
	v, ok := state.(Versioner)
	return func(key string) (uint64, bool) {
		if !ok {
			return 0, false
		}
		return v.Version(key), true
	}
}

// blockAnswerBytesMax bounds the answers to the commands of a block together, so that they fit into a message between
// nodes.
const blockAnswerBytesMax = 48 << 20

// blockReadTime is how long the reads of a block may take together. Nothing else is applied meanwhile, on any replica.
var blockReadTime = 5 * time.Second // which a test changes

// blocks carries out blocks of commands on one machine. Its owner notes each command first.
type blocks struct{ index uint64 } // of the entry whose commands are being applied

// carrier is what carries out the commands of a block one by one.
type carrier struct {
	apply func(command []byte) (answer []byte, err error)
	query func(query []byte) (answer []byte, err error)

	reading time.Duration // so far
	isFull  bool          // an answer had no room
}

// note returns the index of the entry before the one of a command, or 0 if something of that was applied already.
func (b *blocks) note(meta Meta) (before uint64) {
	if b.index == meta.Index {
		return 0
	}
	b.index = meta.Index
	return meta.Index - 1
}

// apply carries out a block. before is what note has returned for it. An error means that the machine cannot go on.
func (b *blocks) apply(encoded []byte, before uint64, state any, c carrier) (answer []byte, err error) {
	all, err := block.Parse(encoded)
	if err != nil {
		return nil, err
	}
	if !allows(&all.Guard, before, versionOf(state)) {
		return block.AppendChanged(nil), nil
	}
	answers, size := make([]block.Answer, len(all.Parts)), 0
	for i, part := range all.Parts {
		a := &answers[i]
		if part.IsRead {
			*a, err = c.read(part.Command)
		} else {
			a.Bytes, err = c.apply(part.Command)
		}
		if err != nil {
			return nil, err
		}
		if size += len(a.Bytes); size > blockAnswerBytesMax {
			size -= len(a.Bytes)
			*a, c.isFull = block.Answer{Outcome: block.TooLarge}, true
		}
	}
	return block.AppendAnswers(make([]byte, 0, size+8*len(answers)), answers), nil
}

// read answers a read of a block. As anywhere, a panic ends that read alone. When the reads take too long, or their
// answers too much room, the others are left out. That may differ from replica to replica, and changes no state.
func (c *carrier) read(query []byte) (a block.Answer, err error) {
	if c.isFull || c.reading > blockReadTime {
		return block.Answer{Outcome: block.TooLarge}, nil
	}
	begun := time.Now()
	defer func() {
		c.reading += time.Since(begun)
		if v := recover(); v != nil {
			a, err = block.Answer{Outcome: block.Panicked, Bytes: fmt.Appendf(nil, "%v\n%s", v, debug.Stack())}, nil
		}
	}()
	a.Outcome = block.Read
	a.Bytes, err = c.query(query)
	return a, err
}

func allows(g *block.Guard, before uint64, version func(string) (uint64, bool)) bool {
	if g.After != 0 && g.After != before {
		return false
	}
	for _, k := range g.Keys {
		if v, ok := version(k.Name); !ok || v != k.Version {
			return false
		}
	}
	return true
}
