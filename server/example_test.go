package server_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/example/seats/seats"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// openExample runs a service on a single node with a temporary data directory.
func openExample(service server.Service, options server.Options) (s *server.Server, stop func()) {
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		log.Fatal(err)
	}
	cfg := config.Default()
	cfg.Cluster.ID, cfg.Node = "example", config.Node{ID: 1, Data: dir}
	cfg.Members = []config.Member{{ID: 1, Peer: "127.0.0.1:0", Client: "127.0.0.1:0", Admin: "127.0.0.1:0"}}
	cfg.Raft.Tick, cfg.Log.Segment = 10*time.Millisecond, 2<<20 // for a fast start
	cfg.Limits.RequestTimeout = time.Minute
	if s, err = server.OpenWith(cfg, service, options); err != nil {
		log.Fatal(err)
	}
	if err := s.WaitReady(context.Background()); err != nil {
		log.Fatal(err)
	}
	return s, func() {
		if err := errors.Join(s.Close(), os.RemoveAll(dir)); err != nil {
			log.Fatal(err)
		}
	}
}

// Journal is a statemachine.StateMachine[[]byte, []byte] that concatenates its commands.
type Journal struct{ data []byte }

func NewJournal() *Journal { return new(Journal) }

func (j *Journal) Apply(_ statemachine.Meta, command []byte) ([]byte, error) {
	j.data = append(j.data, command...)
	return j.data, nil
}

func (j *Journal) Query([]byte) ([]byte, error) { return j.data, nil }

func (j *Journal) Snapshot(w io.Writer) error {
	_, err := w.Write(j.data)
	return err
}

func (j *Journal) Restore(r io.Reader) (err error) {
	j.data, err = io.ReadAll(r)
	return err
}

// With []byte commands, a machine keeps its own encoding. A standalone program passes the service to Main.
func ExampleNew() {
	s, stop := openExample(server.New(NewJournal), server.Options{})
	defer stop()

	journal := client.For[[]byte, []byte](s)
	for _, command := range []string{"a", "b"} {
		data, err := journal.Apply(context.Background(), []byte(command))
		fmt.Println(string(data), err)
	}
	// Output:
	// a <nil>
	// ab <nil>
}

// An embedded server executes commands without a client.
func ExampleServer() {
	s, stop := openExample(server.Typed(seats.New, seats.Reserve, seats.Holder), server.Options{})
	defer stop()

	hold, err := seats.Reserve.Call(context.Background(), s, seats.ReserveArgs{Seat: "1A", Who: "ann", For: time.Hour})
	fmt.Println(hold.Who, err, s.IsLeader())
	// Output: ann <nil> true
}

// The methods of a Service return a modified copy.
func ExampleService() {
	elected := make(chan struct{}, 1)
	service := server.New(NewJournal).WhileLeader(func(ctx context.Context, _ statemachine.Caller) {
		elected <- struct{}{}
		<-ctx.Done() // leadership was lost, or the server is closing
	})
	_, stop := openExample(service, server.Options{})
	defer stop()

	<-elected
	fmt.Println("this node is the leader")
	// Output: this node is the leader
}

// A program can serve Connect's metrics together with its own.
func ExampleOptions() {
	registry := prometheus.NewRegistry()
	_, stop := openExample(server.New(NewJournal), server.Options{Registry: registry})
	defer stop()

	metrics, err := registry.Gather()
	fmt.Println(len(metrics) > 0, err)
	// Output: true <nil>
}

// The machine of a RESP service receives a Command. Its tests can create one.
func ExampleCommand() {
	command := server.NewCommand("set", "color", "blue")
	fmt.Println(command.Name(), command.Len(), command.Arg(1))
	// Output: set 2 blue
}
