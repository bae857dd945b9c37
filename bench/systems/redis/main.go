// Redis benchmarks a single, unreplicated redis-server that fsyncs every write before it responds.
package main

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/connectraft/connect/bench/servers"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load/caller"
)

func main() { trial.Main(open) }

type server struct {
	caller.Redis
	servers *servers.Group
}

func open(ctx context.Context, directory string) (trial.System, error) {
	addresses, err := servers.Addresses(1)
	if err != nil {
		return nil, err
	}
	_, port, err := net.SplitHostPort(addresses[0])
	if err != nil {
		return nil, err
	}
	s := &server{servers: servers.New(directory),
		Redis: caller.Redis{Addresses: addresses, Timeout: time.Minute, Commands: trial.SetAndGet()}}
	err = s.servers.Start("redis", "redis-server", "--port", port, "--bind", "127.0.0.1",
		"--appendonly", "yes", "--appendfsync", "always",
		"--save", "", "--auto-aof-rewrite-percentage", "0") // no snapshots or rewrites, which favors Redis
	if err == nil {
		err = trial.Await(ctx, "redis-server is not ready", s.checkReady)
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (s *server) checkReady(ctx context.Context) error {
	conn, err := s.Dial(ctx, 0)
	if err != nil {
		return err
	}
	return conn.Close()
}

// Processes implements [trial.Servers].
func (s *server) Processes() []int { return s.servers.Processes() }

// Check is a no-op, because there are no replicas to compare.
func (s *server) Check(context.Context, uint64) error { return nil }

func (s *server) Close() error { return s.servers.Close() }
