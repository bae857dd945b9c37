package situations

import (
	"encoding/binary"
	"errors"
	"io"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/disktest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// TestMain lets the test binary also run as a node.
func TestMain(m *testing.M) {
	proctest.RunMainIfChild(func() {
		if isEnabled(usesTable) {
			server.Main(tableService())
			return
		}
		server.Main(server.RESP(new(counter), server.Write("incr", 1), server.Write("pad", 2), server.Read("get", 1)))
	})
	if err := os.Setenv("CONNECT_TOKEN", secret); err != nil { // for the nodes; the operator's shell does not get it
		panic(err)
	}
	// Many clusters run at a time and mostly wait. With one processor a node wakes fewer threads, which saves CPU time.
	if err := os.Setenv("GOMAXPROCS", "1"); err != nil {
		panic(err)
	}
	disktest.PreferMemory()
	proctest.Main(m)
}

// The only user of a secure cluster has secret as password and as token.
const (
	secret = "a-secret-of-these-tests"
	users  = "[[user]]\nname = \"ann\"\nrole = \"admin\"\npassword = \"env:CONNECT_TOKEN\"\ntoken = \"env:CONNECT_TOKEN\"\n"
)

// Bugs that can be injected into a node's service. Each is enabled by a file: the path of the data directory with this suffix.
const (
	panics         = ".panics"
	hangs          = ".hangs"
	lags           = ".lags" // each write takes 50 ms
	miscounts      = ".miscounts"
	failsSnapshots = ".fails-snapshots"
	rejectsState   = ".rejects-state" // Restore rejects a count above 10
	bloats         = ".bloats"        // snapshots have 3.5 MiB of padding
	hoards         = ".hoards"        // the next write leaves 750 MiB of live heap, which is never touched
)

func isEnabled(bug string) bool {
	_, err := os.Stat(os.Args[slices.Index(os.Args, "-data")+1] + bug)
	return err == nil
}

type counter struct {
	n     int64
	hoard []byte
}

func (c *counter) Apply(statemachine.Meta, server.Command) (int64, error) {
	if isEnabled(panics) {
		panic("a mistake")
	}
	for isEnabled(hangs) {
		time.Sleep(10 * time.Millisecond)
	}
	if isEnabled(lags) {
		time.Sleep(50 * time.Millisecond)
	}
	if !isEnabled(hoards) {
		c.hoard = nil
	} else if c.hoard == nil { // a second allocation could reuse the pages, which the runtime would have to clear
		c.hoard = make([]byte, 750<<20)
	}
	if isEnabled(miscounts) {
		c.n++
	}
	c.n++
	return c.n, nil
}

func (c *counter) Query(server.Command) (int64, error) { return c.n, nil }

func (c *counter) Restore(r io.Reader) error {
	err := binary.Read(r, binary.BigEndian, &c.n)
	if c.n > 10 && isEnabled(rejectsState) {
		return errors.New("the count is too high")
	}
	if err == nil {
		_, err = io.Copy(io.Discard, r)
	}
	return err
}

func (c *counter) Snapshot(w io.Writer) error {
	if isEnabled(failsSnapshots) {
		return errors.New("a mistake")
	}
	state := binary.BigEndian.AppendUint64(nil, uint64(c.n))
	if isEnabled(bloats) {
		state = append(state, make([]byte, 7<<19)...)
	}
	_, err := w.Write(state)
	return err
}
