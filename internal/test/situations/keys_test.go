package situations

import (
	"crypto/rand"
	"net/http"
	"strings"

	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/waittest"
)

func keyRows() []row {
	return []row{{situation: overview.KeysFull, hasTable: true, advice: "raise limits.memory",
		config: smallSegments + "memory = \"128MiB\"\n",
		cause: func(d *drill) {
			d.Nodes[0].HTTP = porttest.Addresses(d.t, 1)[0]
			restartWithNewConfig(d)
			for range 1000 {
				if postKeyed(d) == http.StatusTooManyRequests {
					return
				}
			}
			d.t.Fatal("no keyed write was rejected")
		},
		manualFix: func(d *drill) {
			d.Tables = strings.Replace(d.Tables, "128MiB", "1GiB", 1)
			restartWithNewConfig(d)
		}}}
}

// restartWithNewConfig returns when the restarted nodes accept a keyed write.
func restartWithNewConfig(d *drill) {
	for _, n := range d.Nodes {
		d.Kill(n)
	}
	d.must(d.WriteConfig())
	d.StartAll()
	d.connect("status --wait --timeout " + waittest.Max.String())
	d.await("a keyed write is accepted", func() bool { return postKeyed(d) == http.StatusOK })
}

// postKeyed sends a write with a large response and a new idempotency key, and returns its status.
func postKeyed(d *drill) int {
	url := "http://" + d.Nodes[0].HTTP + "/pad"
	request, err := http.NewRequestWithContext(d.t.Context(), http.MethodPost, url, nil)
	d.must(err)
	request.Header.Set("Idempotency-Key", rand.Text())

	response, err := http.DefaultClient.Do(request)
	d.must(err)
	d.must(response.Body.Close())
	return response.StatusCode
}
