package shards

import (
	"flag"
	"fmt"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/historytest"
	"github.com/connectraft/connect/internal/test/nettest"
)

var (
	historySeed  = flag.Uint64("history.seed", 1, "first seed of TestClientHistories")
	historySeeds = flag.Uint64("history.seeds", 1, "number of seeds of TestClientHistories")
)

func TestClientHistories(t *testing.T) {
	fulltest.Only(t)
	for seed := *historySeed; seed < *historySeed+*historySeeds; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) { historytest.Run(t, seed) })
		})
	}
}
