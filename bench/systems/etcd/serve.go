package main

import (
	"fmt"
	"net/url"
	"os"
	"os/signal"
	"syscall"

	"go.etcd.io/etcd/server/v3/embed"
)

// serve runs one etcd server. args are its name (also the name of its directory), its client and peer
// URLs, the list of all members, "new" or "existing", and optionally another peer URL to advertise.
func serve(args []string) {
	config := embed.NewConfig()
	config.Name, config.Dir, config.InitialCluster, config.ClusterState = args[0], args[0], args[3], args[4]
	config.ListenClientUrls, config.AdvertiseClientUrls = address(args[1]), address(args[1])
	config.ListenPeerUrls, config.AdvertisePeerUrls = address(args[2]), address(args[2])
	if len(args) > 5 {
		config.AdvertisePeerUrls = address(args[5])
	}
	config.LogLevel = "error"
	config.QuotaBackendBytes = 8 << 30
	server, err := embed.StartEtcd(config)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM, os.Interrupt)
	select {
	case <-signals:
	case err := <-server.Err():
		fmt.Fprintln(os.Stderr, err)
	}
	// The data is discarded, so a graceful shutdown is unnecessary.
}

func address(text string) []url.URL {
	parsed, err := url.Parse(text)
	if err != nil {
		panic(err) // The parent process generated the URL.
	}
	return []url.URL{*parsed}
}
