package adminport

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/system/async"
	"github.com/connectraft/connect/server/internal/request/auth"
	"github.com/connectraft/connect/server/internal/request/backend"
)

// advisor computes advice for the log and /readyz while the node is not ready. It polls the members and passes their status to
// package overview. A ready node does not poll, and probes only read the cached result.
type advisor struct {
	port *Port
	// current is the text that /readyz appends to the readiness error, or nil.
	current atomic.Pointer[string]
}

const (
	// adviceEvery is the number of consecutive failed readiness checks, one per viewPeriod, before the members are polled. It
	// suppresses advice during a normal startup or election.
	adviceEvery    = 2
	adviceShown    = 4
	fallbackAdvice = "run connect status for the next steps"
	// startupGrace is how long a starting node logs no advice. A bootstrap and the first election take a few seconds.
	startupGrace = 10 * time.Second
)

func (v *advisor) run(ctx context.Context) {
	ticks := time.Tick(viewPeriod)
	var logged []overview.Advice
	for failed := 0; async.Await(ctx, ticks); {
		if !v.port.backend.IsOpen() {
			continue // a node has no status while it loads its state, and /readyz already reports the progress
		}
		if v.port.backend.Ready(0) == nil {
			failed, logged = 0, nil
			v.current.Store(nil)
		} else if failed++; failed%adviceEvery == 0 {
			list := v.collect(ctx)
			if ctx.Err() != nil { // the requests were canceled
				return
			}
			v.publish(list)
			if time.Since(v.port.backend.Started) >= startupGrace {
				v.log(list, logged)
				logged = list
			}
		}
	}
}

// collect returns the most urgent advice. A node without a token does not poll the members, which would log every rejection.
func (v *advisor) collect(ctx context.Context) []overview.Advice {
	if !v.port.backend.Auth.HasCredentials() {
		return []overview.Advice{{Text: fallbackAdvice}}
	}
	responses := v.port.view.gather(ctx, v.port.report(backend.FirstGroup), "/v1/status?group=1", nil)
	responses = append(responses, unknownMembers(responses)...)
	list := overview.Next(responses, overview.Rows(responses, backend.FirstGroup), backend.FirstGroup)
	v.port.completeCommands(list)
	return list[:min(len(list), adviceShown)]
}

// log logs the advice that is not in logged.
func (v *advisor) log(list, logged []overview.Advice) {
	for _, a := range list {
		if !slices.ContainsFunc(logged, func(old overview.Advice) bool { return withoutSizes(old) == withoutSizes(a) }) {
			v.port.backend.Logger.Warn("next step", "situation", string(a.Situation), "advice", a.Text, "command", a.Command)
		}
	}
}

var sizePattern = regexp.MustCompile(`\d+ MiB`)

// withoutSizes removes the measured sizes from advice, because they change with every measurement.
func withoutSizes(a overview.Advice) overview.Advice {
	a.Text = sizePattern.ReplaceAllString(a.Text, "")
	return a
}

// publish stores the text for /readyz. Probes are unauthenticated, so if the status requires a login, the
// text reveals nothing about other members.
func (v *advisor) publish(list []overview.Advice) {
	lines := []string{"advice based on this node's view of the cluster:"}
	for _, a := range list {
		lines = append(lines, a.Lines("  "))
	}
	if v.port.needsLogin() || len(list) == 0 {
		lines = []string{fallbackAdvice}
	}
	v.current.Store(new(strings.Join(lines, "\n")))
}

// explain appends the current advice to a readiness error.
func (v *advisor) explain(notReady error) error {
	if next := v.current.Load(); notReady != nil && next != nil {
		return fmt.Errorf("%w\n%s", notReady, *next)
	}
	return notReady
}

// needsLogin reports whether the status requires a password, a token or a certificate.
func (a *Port) needsLogin() bool {
	return a.backend.Auth != nil || a.backend.TLS.Operators == auth.TLSMutual
}

// completeCommands adds --certs if the admin ports require TLS. Like the CLI, it expects the operator's certificate in the same
// directory as the CA certificate.
func (a *Port) completeCommands(list []overview.Advice) {
	var flags overview.ConnectionFlags
	if a.backend.TLS.OperatorsNeedTLS() {
		flags.CertsInUse = filepath.Dir(a.backend.Config.TLS.ForNode(a.backend.Config.Node.ID).CA)
		if dir, err := filepath.Abs(flags.CertsInUse); err == nil {
			flags.CertsInUse = dir
		}
	}
	for i := range list {
		list[i].Command = flags.Complete(list[i].Command)
	}
}
