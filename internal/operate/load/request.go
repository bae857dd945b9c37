package load

import (
	"math/rand/v2"
)

// values holds random text. Every value is a slice of it, so the client generates no random bytes per request.
type values struct {
	text []byte
	size int
}

const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"

func newValues(size int) values {
	const spread = 64 << 10 // number of possible start offsets
	text := make([]byte, size+spread)
	random := newRandom()
	for i := range text {
		text[i] = letters[random.IntN(len(letters))]
	}
	return values{text, size}
}

func (v values) pick(random *rand.Rand) []byte {
	at := random.IntN(len(v.text) - v.size)
	return v.text[at : at+v.size : at+v.size]
}

func newRandom() *rand.Rand { return rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())) }

// Request generates a random request.
func (g *Generator) Request(random *rand.Rand) Request {
	r := Request{Key: random.IntN(g.plan.Keys), IsRead: random.IntN(100) < g.plan.Reads}
	if !r.IsRead {
		r.Value = g.values.pick(random)
	}
	return r
}
