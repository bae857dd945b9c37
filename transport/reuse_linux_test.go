package transport

import (
	"net"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/porttest"
)

// A dial of a port at which nothing listens yet has reached itself. The node whose port that is can listen there
// as soon as the connection has ended.
func TestPortThatHasReachedItselfIsFree(t *testing.T) {
	fulltest.Only(t)
	address := porttest.Address(t)
	own, err := net.ResolveTCPAddr("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	d := net.Dialer{Control: reusePort, LocalAddr: own}
	conn, err := d.DialContext(t.Context(), "tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	if err := conn.Close(); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
}
