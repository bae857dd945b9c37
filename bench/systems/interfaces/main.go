// Interfaces measures HTTP requests, feeds and the operator's commands, in Connect or in one of its peers. With the argument
// "serve" it runs as a node of Connect, and with "bare" as the handler without replication.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/connectraft/connect/bench/servers"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load"
	"github.com/connectraft/connect/server"
)

var (
	systemName = flag.String("system", "connect", "connect, etcd, bare or nats")
	hasTLS     = flag.Bool("tls", false, "serve HTTP over TLS")
	tables     = flag.String("tables", "", "text to append to Connect's cluster file")
)

func main() {
	switch {
	case len(os.Args) > 1 && os.Args[1] == "serve":
		os.Args = slices.Delete(os.Args, 1, 2)
		server.Main(service())
	case len(os.Args) > 1 && os.Args[1] == "bare":
		fmt.Fprintln(os.Stderr, serveBare(os.Args[2], os.Args[3]))
		os.Exit(1)
	default:
		trial.MainFunc(run)
	}
}

// A system is a webServer, a broker, a database, or several of these.
type system interface {
	start(ctx context.Context) error
	Processes() []int
}

// site holds what all systems need.
type site struct {
	*servers.Group
	directory string
	self      string // the path of this program
	web       *webClient
}

func run(ctx context.Context, t *trial.Task, out io.Writer) (err error) {
	s := site{Group: servers.New(t.Directory), directory: t.Directory}
	defer func() { err = errors.Join(err, s.Close()) }()
	if s.self, err = os.Executable(); err != nil {
		return err
	}
	if s.web, err = newWebClient(t.Directory); err != nil {
		return err
	}

	systems := map[string]system{"connect": &connect{site: s}, "etcd": &etcd{site: s}, "bare": &bare{site: s}, "nats": &nats{site: s}}
	target := systems[*systemName]
	if target == nil {
		return fmt.Errorf("-system %s: want connect, etcd, bare or nats", *systemName)
	}
	if err := target.start(ctx); err != nil {
		return err
	}

	for _, row := range t.Rows {
		if err := trial.Settle(ctx, target.Processes()); err != nil {
			return err
		}
		row.WarmUp, row.Duration = t.WarmUp, t.Duration
		outcome := trial.Outcome{Row: row.Name, Result: new(load.Result)}
		if err := measure(ctx, target, row, &outcome); err != nil {
			return fmt.Errorf("%s: %w", row.Name, err)
		}
		if err := json.NewEncoder(out).Encode(outcome); err != nil {
			return err
		}
	}
	return nil
}

func measure(ctx context.Context, target system, row trial.Row, outcome *trial.Outcome) error {
	switch row.Operation {
	case trial.CatchUp, trial.ClientCatchUp:
		return measureCatchUp(ctx, target.(broker), row, outcome)
	case trial.FanOutWrites:
		return measureFanOutWrites(ctx, target.(*connect), row, outcome)
	case trial.FanOut:
		return measureFanOut(ctx, target.(broker), row, outcome)
	case trial.Operate:
		return target.(database).operate(ctx, row.Keys, outcome)
	}
	return measureRequests(ctx, target.(webServer), row, outcome)
}
