package wire_test

import (
	"bytes"
	"testing"

	"github.com/connectraft/connect/internal/protocol/wire"
)

func TestLineageCheck(t *testing.T) {
	var (
		first    = wire.NewLineage("a", "a", "shop")
		restored = wire.NewLineage("b", "a", "shop")
		renamed  = wire.NewLineage("c", "a", "green")
		noRoot   = wire.NewLineage("d", "", "shop")

		again         = wire.NewLineage("x", "x", "shop")
		againRestored = wire.NewLineage("y", "x", "shop")
		stagingNoRoot = wire.NewLineage("z", "", "staging")
		empty         = wire.NewLineage("", "", "shop")
	)
	for name, test := range map[string]struct {
		client, node wire.Lineage
		isAccepted   bool
	}{
		"the same cluster":                         {first, first, true},
		"a restore":                                {first, restored, true},
		"a restore under another name":             {first, renamed, true},
		"another restore":                          {restored, renamed, true},
		"an undone restore":                        {restored, first, true},
		"a second bootstrap":                       {first, again, false},
		"a restore of a second bootstrap":          {first, againRestored, false},
		"an empty node":                            {first, empty, false},
		"a restore without a root":                 {first, noRoot, true},
		"another name without a root":              {first, stagingNoRoot, false},
		"the client has no root":                   {noRoot, restored, true},
		"the client has no root, second bootstrap": {noRoot, again, false},
		"the client has no root, another name":     {noRoot, renamed, false},
	} {
		sent := wire.AppendFrame(nil, test.client.Expect(7))
		f, err := wire.ReadFrame(bytes.NewReader(sent), 1<<10)
		if err != nil || !f.IsExpectation() || f.Expected() != test.client {
			t.Fatalf("%s: the expectation is decoded as %+v, %v", name, f, err)
		}
		if err := f.Expected().Check(test.node); (err == nil) != test.isAccepted {
			t.Errorf("%s: got %v, want accepted = %t", name, err, test.isAccepted)
		}
	}
}

// Clients send the hashes of one release to nodes of another. Never change the literals.
func TestRelease014Expectation(t *testing.T) {
	f := wire.NewLineage("uuid", "123456789", "a").Expect(7)
	if f.Group != wire.ProbeGroup || f.Bound != 0xe3069283_c1d04330 || string(f.Payload) != "clusteruuid" {
		t.Errorf("got %+v", f)
	}
}
