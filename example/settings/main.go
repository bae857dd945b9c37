// Settings serves versioned settings. The watch directory contains a client that prints their changes.
package main

import (
	"github.com/connectraft/connect/example/settings/settings"
	"github.com/connectraft/connect/server"
)

func main() {
	server.Main(server.Typed(settings.New, settings.Set, settings.Delete, settings.Get, settings.List, settings.Latest,
		settings.Feed, settings.Version2, settings.Changes))
}
