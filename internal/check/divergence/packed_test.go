package divergence

import (
	"encoding/json"
	"errors"
	"slices"
	"testing"
	"time"
)

var someResponses = []responseSum{{First: 7, Last: 7, Nth: 1, Sum: 1<<32 - 1, Replayed: true}, {First: 7, Last: 7, Nth: 300, WithoutWording: 513},
	{First: 1 << 40, Last: 1<<40 + 1016, Sum: 5}}

func TestChecksumsSurviveTransit(t *testing.T) {
	plain := &Checksums{Responses: someResponses}
	for _, sent := range []*Checksums{plain.packed()} {
		text, err := json.Marshal(sent)
		if err != nil {
			t.Fatal(err)
		}

		var got Checksums
		err = errors.Join(json.Unmarshal(text, &got), got.unpack())
		if err != nil || !slices.Equal(got.Responses, someResponses) {
			t.Errorf("%s is decoded as %+v, error %v", text, got.Responses, err)
		}
	}
}

func TestTruncatedChecksumsAreRejected(t *testing.T) {
	packed := Checksums{Responses: someResponses[2:]}.packed().Packed
	for n := 1; n < len(packed); n++ {
		if c := (Checksums{Packed: packed[:n]}); c.unpack() == nil {
			t.Errorf("%d of %d bytes were decoded as %v", n, len(packed), c.Responses)
		}
	}
}

// Neither replica has a state checksum, which would outweigh the responses.
func TestRewordedResponseOfAnotherBinaryIsTolerated(t *testing.T) {
	checksums := func(build uint64, response string) *Checksums {
		sum := responseSum{First: 7, Last: 7, Nth: 1}
		sum.include([]byte(response))
		return &Checksums{Build: build, Applied: 7, Responses: []responseSum{sum}}
	}

	for name, test := range map[string]struct {
		other    *Checksums
		diverges bool
	}{
		"reworded":        {checksums(2, "+sold out\r\n"), false},
		"the same binary": {checksums(1, "+sold out\r\n"), true},
		"another outcome": {checksums(2, ":1\r\n"), true},
	} {
		var c comparison
		if c.update(checksums(1, "+full\r\n"), test.other, time.Now()); c.diverged() != test.diverges || c.isReworded == test.diverges {
			t.Errorf("%s: diverged = %t", name, c.diverged())
		}
	}
}
