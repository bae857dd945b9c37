package divergence

import (
	"encoding/json"
	"slices"
	"testing"
)

var someResponses = []responseSum{{First: 7, Last: 7, Nth: 1, Sum: 1<<32 - 1, Replayed: true}, {First: 7, Last: 7, Nth: 300},
	{First: 1 << 40, Last: 1<<40 + 1016, Sum: 5}}

// echoHost is a peer that responds with the request, after a round trip through JSON.
type echoHost struct {
	Host
	acceptsPacked, gotPacked bool
}

func (h *echoHost) Exchange(_, _ uint64, own *Checksums) (*Checksums, error) {
	h.gotPacked = len(own.Responses) == 0
	text, err := json.Marshal(own)
	if err != nil {
		return nil, err
	}
	other := &Checksums{AcceptsPacked: h.acceptsPacked}
	return other, json.Unmarshal(text, other)
}

func TestChecksumsArePackedOnlyForPeersThatAcceptThem(t *testing.T) {
	host := new(echoHost)
	g := &Group{detector: NewDetector(nil), host: host}
	// The peer restarts with an earlier release after two exchanges.
	for i, run := range []uint64{1, 1, 2, 2} {
		host.acceptsPacked = run == 1
		other, err := g.exchange(2, comparison{pair: replicaPair{run: run}}, &Checksums{Responses: someResponses})
		if err != nil || !slices.Equal(other.Responses, someResponses) || host.gotPacked != (i == 1) {
			t.Errorf("exchange %d: got %+v, error %v, packed %v", i, other, err, host.gotPacked)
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
