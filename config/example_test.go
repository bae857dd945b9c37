package config_test

import (
	"fmt"
	"log"

	"github.com/connectraft/connect/config"
)

// All nodes share one cluster file. Overrides select the member and its data directory.
func Example() {
	const file = `
[cluster]
id = "example"

[[member]]
id = 1
peer = "127.0.0.1:7101"
client = "127.0.0.1:7001"
admin = "127.0.0.1:7201"
`
	cfg, err := config.Parse("cluster.toml", []byte(file), config.Overrides{ID: "1", Data: "data"})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(cfg.Cluster.ID, cfg.Self().Client, cfg.Raft.Tick)
	// Output: example 127.0.0.1:7001 100ms
}
