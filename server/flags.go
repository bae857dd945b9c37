package server

import (
	"errors"
	"flag"
	"fmt"
)

// WithFlags returns a copy of the service for which [Main] also parses the given flags, such as [flag.CommandLine], and
// lists them in its help. Do not call flags.Parse yourself. Main exits with code 2 if a flag has the same name as one of
// its own. [Open] and [Run] ignore the flags.
//
// The values are set only once Main runs, so read them inside effects and other callbacks. Commands and the initial state
// must not depend on flags, because flags can differ between nodes.
func (s Service) WithFlags(flags *flag.FlagSet) Service {
	s.flags = flags
	return s
}

// addFlags adds the program's own flags to those of Main.
func (s Service) addFlags(all *flag.FlagSet) (err error) {
	if s.flags == nil {
		return nil
	}
	s.flags.VisitAll(func(f *flag.Flag) {
		if all.Lookup(f.Name) != nil {
			err = errors.Join(err, fmt.Errorf("flag -%s is already defined by server.Main: rename the flag passed to WithFlags", f.Name))
			return
		}
		all.Var(f.Value, f.Name, f.Usage)
	})
	return err
}
