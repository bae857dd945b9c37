package situations

import (
	"os"

	"github.com/connectraft/connect/internal/operate/overview"
)

func backlogRows() []row {
	return []row{{situation: overview.ApplyBacklog, advice: "Member 3 applies writes late",
		cause: func(d *drill) {
			d.connect("transfer 1")
			d.must(os.WriteFile(d.Nodes[2].Dir+lags, nil, 0o600))
			d.beforePoll = func() {
				for range 50 {
					d.write()
				}
			}
		},
		manualFix: func(d *drill) { d.must(os.Remove(d.Nodes[2].Dir + lags)) }}}
}
