package servers

import (
	"errors"
	"net"
	"syscall"
	"testing"
)

func TestAddressesStayReserved(t *testing.T) {
	addresses, err := Addresses(2)
	if err != nil {
		t.Fatal(err)
	}
	server, err := net.Listen("tcp", addresses[0])
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	reserved, err := net.ResolveTCPAddr("tcp", addresses[1])
	if err != nil {
		t.Fatal(err)
	}
	dialer := net.Dialer{LocalAddr: reserved}
	if _, err := dialer.Dial("tcp", addresses[0]); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("connecting from a reserved port: got %v, want EADDRINUSE", err)
	}
}
