package clusterid_test

import (
	"testing"

	"github.com/connectraft/connect/internal/engine/identity/clusterid"
	"github.com/connectraft/connect/internal/engine/identity/generation"
)

func TestHandshakeRoundTrip(t *testing.T) {
	for _, g := range []generation.ID{"", generation.New("")} {
		for _, id := range []clusterid.ID{clusterid.Derive("shop", g), {"shop", g, ""}, {"shop", g, clusterid.NewUUID("members")}} {
			if got := clusterid.Parse(id.Handshake(7)); got != id {
				t.Errorf("%+v is parsed as %+v", id, got)
			}
		}
		if got := clusterid.Derive("shop", g).Handshake(7); got != g.Identity("shop") {
			t.Errorf("a derived ID is sent as %q, which earlier releases reject", got)
		}
	}
}

func TestLaterGenerationInvalidatesUUID(t *testing.T) {
	stored := clusterid.Record{UUID: clusterid.NewUUID("members")}
	for g, want := range map[generation.ID]string{"": stored.UUID, generation.New(""): ""} {
		if got, err := clusterid.Decode(stored.Encode(), g); err != nil || got.UUID != want {
			t.Errorf("generation %q: %+v, %v; want the UUID %q", g, got, err, want)
		}
	}
}
