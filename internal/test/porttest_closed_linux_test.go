package test_test

import (
	"net"
	"sync"
	"testing"

	"github.com/connectraft/connect/internal/test/porttest"
)

func TestAwaitClosedWaitsForACopyOfTheListener(t *testing.T) {
	address := porttest.Address(t)
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	file, err := l.(*net.TCPListener).File()
	if err != nil {
		t.Fatal(err)
	}
	copied, err := net.FileListener(file)
	if err != nil {
		t.Fatal(err)
	}
	_, _ = l.Close(), file.Close()

	var child sync.WaitGroup
	defer child.Wait()
	defer copied.Close()
	child.Go(func() { // keeps the copy for three connections
		defer copied.Close()
		for range 3 {
			if conn, err := copied.Accept(); err == nil {
				_ = conn.Close()
			}
		}
	})

	porttest.AwaitClosed(t, address)
	if l, err = net.Listen("tcp", address); err != nil {
		t.Fatal(err)
	}
	_ = l.Close()
}
