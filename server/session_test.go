package server_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/internal/test/waittest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

type sequences struct{ Last statemachine.Map[string, int] }

var (
	nextInSequence = statemachine.Write("next", func(s *sequences, _ statemachine.Meta, key string) (int, error) {
		s.Last.Set(key, s.Last.At(key)+1)
		return s.Last.At(key), nil
	}).Key()
	sequenceService = server.Typed(func() *sequences { return new(sequences) }, nextInSequence)
)

func TestServerSessionSurvivesLeaderKills(t *testing.T) {
	for name, shards := range map[string]int{"unsharded": 0, "sharded": 4} {
		t.Run(name, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				c := servertest.Start(t, sequenceService, 4, func(cfg *config.Config) { cfg.Shards.Count = shards })
				leader := max(0, slices.IndexFunc(c.Servers, (*server.Server).IsLeader))
				session := c.Servers[(leader+1)%4].Session()
				var writers sync.WaitGroup
				var writes atomic.Int64
				for _, key := range "abcdefghijklmnop" {
					writers.Go(func() {
						for want := 1; want <= 30; want++ {
							if got, err := nextInSequence.Call(t.Context(), session, string(key)); got != want || err != nil {
								t.Errorf("write %d returned %d, %v", want, got, err)
								return
							}
							if writes.Add(1) == 100 {
								_ = c.Servers[leader].Node().Close()
							}
						}
					})
				}
				writers.Wait()
			})
		})
	}
}

func TestServerSessionIsReplaced(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		s := servertest.Start(t, sequenceService, 1).Servers[0]
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := nextInSequence.Call(canceled, s.Session(), "a"); node.OutcomeOf(err) != node.NotApplied {
			t.Errorf("write with a canceled context = %v, want NotApplied", err)
		}
		for want := 1; want <= 2; want++ {
			if got, err := nextInSequence.Call(t.Context(), s.Session(), "a"); got != want || err != nil {
				t.Fatalf("write %d returned %d, %v", want, got, err)
			}
			for id := range uint64(20) { // the ID of a session is a log index
				if err := s.Node().Group(1).CloseSession(t.Context(), id+1); err != nil {
					t.Fatal(err)
				}
			}
		}
	})
}

func TestWhileRunning(t *testing.T) {
	run := func(ctx context.Context, f func(context.Context, *server.Server) error) error {
		cfg := config.Default()
		cfg.Cluster.ID, cfg.Node, cfg.Log.Segment = "test", config.Node{ID: 1, Data: t.TempDir()}, 2<<20
		cfg.Members = []config.Member{{ID: 1, Peer: "127.0.0.1:0", Client: "127.0.0.1:0", Admin: "127.0.0.1:0"}}
		cfg.Limits.RequestTimeout = waittest.Timeout
		return server.Run(ctx, cfg, sequenceService.WhileRunning(f), nil)
	}
	failure := errors.New("port in use")
	if err := run(t.Context(), func(context.Context, *server.Server) error { return failure }); !errors.Is(err, failure) {
		t.Errorf("Run returned %v, want the function's error", err)
	}

	ctx, shutDown := context.WithCancel(t.Context())
	defer shutDown()
	stillReady := errors.New("Run did not wait")
	err := run(ctx, func(ctx context.Context, s *server.Server) error {
		if _, err := nextInSequence.Call(ctx, s, "a"); err != nil {
			return err
		}
		shutDown()
		<-ctx.Done()
		stillReady = s.WaitReady(t.Context())
		return ctx.Err()
	})
	if err != nil || stillReady != nil {
		t.Errorf("Run = %v, WaitReady during shutdown = %v; want nil, nil", err, stillReady)
	}
}
