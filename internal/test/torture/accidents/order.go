package accidents

import (
	"context"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/test/harness"
)

// order is a command that the operator repeats until it succeeds.
type order struct {
	words      []string
	then       func() error // runs after the command succeeds
	last       string       // the error of the last attempt
	lastLogged string       // the last error that was logged
	next       time.Time    // the time of the next retry
}

// attempt is a run of cmd/connect.
type attempt struct {
	*harness.Invocation
	order *order
}

// operator runs CLI commands against the cluster.
type operator struct {
	harness.CLI
	file string // the cluster file
}

// attemptMax is the timeout of one attempt.
const attemptMax = 10 * time.Second

func (o *operator) withFlags(args []string) []string {
	return slices.Concat(args, []string{"--config", o.file, "--timeout", attemptMax.String()})
}

// unknown is the exit code of a change that did not finish in time and continues when the command is
// repeated. attempts is how often complete runs the command.
const (
	unknown  = 3
	attempts = 6
)

// complete retries a change until it is done, because one attempt may time out on a busy machine.
func (o *operator) complete(ctx context.Context, args ...string) error {
	for range attempts - 1 {
		if code, err := o.Run(ctx, o.withFlags(args)); code != unknown {
			return err
		}
	}
	return o.run(ctx, args...)
}

// run runs a command to completion.
func (o *operator) run(ctx context.Context, args ...string) error {
	_, err := o.Run(ctx, o.withFlags(args))
	return err
}
