package clientport

import (
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	_ "github.com/connectraft/connect/internal/test/envtest" // clears the user's settings
)

// The shortest default timeout among Redis client libraries is 3 s, which must also cover the network latency.
func TestShortTimeoutIsBelowRedisClientTimeout(t *testing.T) {
	const clientTimeout, latency = 3 * time.Second, 250 * time.Millisecond
	if d := ShortTimeout(&config.Default().Limits); d > clientTimeout-latency {
		t.Errorf("ShortTimeout = %v, want a margin below the client timeout of %v", d, clientTimeout)
	}
}
