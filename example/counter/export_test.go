package main

import "github.com/connectraft/connect/server"

// NewService returns the service that main runs.
func NewService() server.Service {
	return server.RESP(new(counter), server.Write("incr", 1), server.Read("get", 1))
}
