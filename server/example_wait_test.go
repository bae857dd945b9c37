package server_test

import (
	"encoding/gob"
	"io"
	"time"

	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// doors is a state machine of named locks.
type doors struct{ Holders map[string]string }

func (d *doors) Apply(_ statemachine.Meta, c server.Command) (bool, error) {
	name, owner := c.Arg(0), c.Arg(1)
	if c.Name() == "unlock" {
		isHolder := d.Holders[name] == owner
		if isHolder {
			delete(d.Holders, name)
		}
		return isHolder, nil
	}
	if _, isHeld := d.Holders[name]; isHeld {
		return false, server.WouldBlock(10*time.Second, false, name) // the timeout, the response on timeout, and the keys
	}
	d.Holders[name] = owner
	return true, nil
}

// Version reflects only whether a lock is held, so waiters do not retry when it passes from one holder to another.
func (d *doors) Version(name string) uint64 {
	if _, isHeld := d.Holders[name]; isHeld {
		return 1
	}
	return 0
}

func (d *doors) Snapshot(w io.Writer) error { return gob.NewEncoder(w).Encode(d) }

func (d *doors) Restore(r io.Reader) error {
	*d = doors{} // gob skips zero fields and merges maps
	return gob.NewDecoder(r).Decode(d)
}

func doorsService() server.Service {
	return server.RESP(&doors{map[string]string{}}, server.Write("lock", 3).Waits(), server.Write("unlock", 3))
}

// "LOCK name owner" waits up to ten seconds for "UNLOCK name owner" of the holder.
func ExampleWouldBlock() {
	server.Main(doorsService())
}
