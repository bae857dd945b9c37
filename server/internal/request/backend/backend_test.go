package backend

import (
	"testing"
	"time"

	"github.com/connectraft/connect/config"
)

func TestRequestTimeoutMeansItself(t *testing.T) {
	const file = `
[cluster]
id = "test"
[node]
id = 1
data = "data"
[[member]]
id = 1
peer = "127.0.0.1:7101"
client = "127.0.0.1:7001"
admin = "127.0.0.1:7201"
[limits]
`
	for key, want := range map[string][2]time.Duration{
		``:                        {10 * time.Second, 2500 * time.Millisecond},
		`request_timeout = "10s"`: {10 * time.Second, 10 * time.Second},
		`request_timeout = "1s"`:  {time.Second, time.Second},
	} {
		cfg, err := config.Parse("cluster.toml", []byte(file+key), config.Overrides{})
		if err != nil {
			t.Fatal(err)
		}

		b := New(cfg, nil, 0, nil)
		if got := [2]time.Duration{b.Config.Limits.RequestTimeout, b.ShortTimeout}; got != want {
			t.Errorf("%q: timeouts of HTTP and Redis requests = %v, want %v", key, got, want)
		}
	}
}
