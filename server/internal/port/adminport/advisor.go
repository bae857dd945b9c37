package adminport

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/server/internal/request/auth"
	"github.com/connectraft/connect/server/internal/request/backend"
)

// advisor finds the next step for a node that does not serve, for its log and its /readyz. It asks the members as the page
// does, and package overview decides. A node that serves asks nothing, and a probe only reads the last result.
type advisor struct {
	port    *Port
	stop    context.CancelFunc // nil until it is started
	running sync.WaitGroup
	// current is what /readyz adds to the node's reason; nil = nothing.
	current atomic.Pointer[string]
}

const (
	// adviceEvery is the number of checks in a row, one in each viewPeriod, that a node must fail before it asks the members.
	// So an ordinary start or election goes without advice.
	adviceEvery = 2
	adviceShown = 4
	askStatus   = "run connect status for the next steps"
)

func (v *advisor) start() {
	var ctx context.Context
	ctx, v.stop = context.WithCancel(context.Background())
	v.running.Go(func() { v.run(ctx) })
}

func (v *advisor) close() {
	if v.stop != nil {
		v.stop()
	}
	v.running.Wait()
}

func (v *advisor) run(ctx context.Context) {
	ticker := time.NewTicker(viewPeriod)
	defer ticker.Stop()
	var logged []overview.Advice
	for failed := 0; ; {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		if v.port.backend.Ready(0) == nil {
			failed, logged = 0, nil
			v.current.Store(nil)
		} else if failed++; failed%adviceEvery == 0 {
			list := v.look(ctx)
			if ctx.Err() != nil { // the members had no time to answer
				return
			}
			v.publish(list, logged)
			logged = list
		}
	}
}

// look returns the most urgent advice. A node that has no token for the members asks none: they would log each refusal.
func (v *advisor) look(ctx context.Context) []overview.Advice {
	if !v.port.backend.Guard.CanSign() {
		return []overview.Advice{{Text: askStatus}}
	}
	answers := v.port.view.gather(ctx, v.port.report(backend.FirstGroup), "/v1/status?group=1", nil)
	answers = append(answers, unknownMembers(answers)...)
	list := overview.Next(answers, overview.Rows(answers, backend.FirstGroup), backend.FirstGroup)
	v.port.completeCommands(list)
	return list[:min(len(list), adviceShown)]
}

// publish logs the advice that is new, and keeps the text for /readyz. Probes need no login, so where the status needs one
// they learn nothing about other members.
func (v *advisor) publish(list, logged []overview.Advice) {
	lines := []string{"advice based on this node's view of the cluster:"}
	for _, a := range list {
		if !slices.Contains(logged, a) {
			v.port.backend.Logger.Warn("next step", "situation", string(a.Situation), "advice", a.Text, "command", a.Command)
		}
		lines = append(lines, a.Lines("  "))
	}
	if v.port.needsLogin() || len(list) == 0 {
		lines = []string{askStatus}
	}
	v.current.Store(new(strings.Join(lines, "\n")))
}

// explain adds the next step to the reason why the node does not serve.
func (v *advisor) explain(notReady error) error {
	if next := v.current.Load(); notReady != nil && next != nil {
		return fmt.Errorf("%w\n%s", notReady, *next)
	}
	return notReady
}

// needsLogin reports whether the status is only for callers with a password, a token or a certificate.
func (a *Port) needsLogin() bool {
	return a.backend.Guard != nil || a.backend.TLS.Operators == auth.TLSMutual
}

// completeCommands adds --certs where the admin ports take TLS only. Like the command line, it expects the operator's
// certificate beside that of the CA.
func (a *Port) completeCommands(list []overview.Advice) {
	var reach overview.Reach
	if a.backend.TLS.OperatorsNeedTLS() {
		reach.CertsInUse = filepath.Dir(a.backend.Config.TLS.ForNode(a.backend.Config.Node.ID).CA)
		if dir, err := filepath.Abs(reach.CertsInUse); err == nil {
			reach.CertsInUse = dir
		}
	}
	for i := range list {
		list[i].Command = reach.Complete(list[i].Command)
	}
}
