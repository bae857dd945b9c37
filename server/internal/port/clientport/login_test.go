package clientport

import (
	"testing"
	"time"

	"github.com/connectraft/connect/config"
)

// The client library that gives up first does so after 3 s. An answer needs some of that time for its way.
func TestRedisClientsAreAnsweredInTime(t *testing.T) {
	const giveUp, way = 3 * time.Second, 250 * time.Millisecond
	if d := ShortTimeout(&config.Default().Limits); d > giveUp-way {
		t.Errorf("by default a command is answered after up to %v, and clients give up after %v", d, giveUp)
	}
}
