package torture

import (
	"context"
	"fmt"
	"strings"
)

// status holds the fields of a node's /status that the test uses.
type status struct {
	Role     string `json:"role"`
	Term     uint64 `json:"term"`
	Leader   uint64 `json:"leader"`
	Commit   uint64 `json:"commit"`
	Applied  uint64 `json:"applied"`
	NotReady string `json:"not_ready"`
	Groups   []struct {
		Failed string `json:"failed"`
	} `json:"groups"`
}

func (p *process) status(ctx context.Context) (s status, err error) {
	err = p.admin.GetJSON(ctx, "/status", &s)
	for _, g := range s.Groups {
		if g.Failed != "" {
			p.findings.violation("a group stopped on node %d: %s", p.id(), g.Failed)
		}
	}
	return s, err
}

// metric returns the sum of a metric over its labels.
func (p *process) metric(ctx context.Context, name string) (sum float64) {
	body, err := p.admin.Get(ctx, "/metrics")
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(body)) {
		metric, value, _ := strings.Cut(line, " ")
		metric, _, _ = strings.Cut(metric, "{")
		var number float64
		if _, err := fmt.Sscan(value, &number); err == nil && metric == name {
			sum += number
		}
	}
	return sum
}
