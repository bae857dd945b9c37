package accidents

import (
	"context"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/test/harness"
)

// order is a command that the operator repeats until it succeeds.
type order struct {
	words []string
	then  func() error // what the operator does after it has succeeded
	last  string       // the error of the last attempt
	told  string       // the last such error that the diary has
	next  time.Time    // when to repeat it
}

// attempt is a run of cmd/connect.
type attempt struct {
	*harness.Invocation
	order *order
}

// operator runs the command line as an operator of the cluster would.
type operator struct {
	harness.CLI
	file string // of the cluster
}

// attemptMax is how long one command may try.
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

// complete runs a change until it is done: on a busy machine one attempt may not be enough.
func (o *operator) complete(ctx context.Context, words ...string) error {
	for range attempts - 1 {
		if code, err := o.Run(ctx, o.withFlags(words)); code != unknown {
			return err
		}
	}
	return o.run(ctx, words...)
}

// run runs a command to its end.
func (o *operator) run(ctx context.Context, words ...string) error {
	_, err := o.Run(ctx, o.withFlags(words))
	return err
}
