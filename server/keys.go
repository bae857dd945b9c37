package server

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/connectraft/connect/config"
)

// checkKeys returns an error if the cluster is sharded and a command of the service cannot be routed.
func (s Service) checkKeys(cfg *config.Config) error {
	if cfg.Shards.Count == 0 {
		return nil
	}
	if s.stateTypes == nil {
		return errors.New("server: [shards] requires a typed service: create the service with Typed or OnDisk")
	}
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(s.commands)) {
		if d := s.commands[name].Declaration; !d.HasKey() && !d.IsAllShards {
			errs = append(errs, fmt.Errorf("server: command %s has no key: [shards] requires Key, or AllShards for a read", name))
		}
	}
	return errors.Join(errs...)
}
