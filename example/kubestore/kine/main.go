// Kine runs a node of the kubestore service, and serves the etcd API on a loopback port.
package main

import (
	"context"
	"flag"
	"fmt"
	"net"
	"time"

	"github.com/connectraft/connect/example/kubestore/kine/adapter"
	"github.com/connectraft/connect/example/kubestore/kubestore"
	"github.com/connectraft/connect/server"
)

const progressInterval = 5 * time.Second

func main() {
	flags := new(flag.FlagSet)
	port := flags.Uint("etcd-port", 2379, "`port` of the etcd API on 127.0.0.1")
	serve := func(ctx context.Context, s *server.Server) error {
		if err := s.WaitReady(ctx); err != nil {
			return err
		}
		listener, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", *port)) // kine has no authentication
		if err != nil {
			return fmt.Errorf("-etcd-port: %w", err)
		}
		return adapter.Serve(ctx, listener, adapter.New(s), progressInterval)
	}
	server.Main(server.Typed(kubestore.New, kubestore.Declarations...).WithFlags(flags).WhileRunning(serve))
}
