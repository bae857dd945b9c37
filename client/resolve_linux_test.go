package client_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/fulltest"
)

// respondToDNS responds to one query with 127.0.0.N for each N of hosts.
func respondToDNS(conn net.Conn, hosts []byte) {
	defer conn.Close()
	var size uint16
	if binary.Read(conn, binary.BigEndian, &size) != nil {
		return
	}
	message := make([]byte, size)
	if _, err := io.ReadFull(conn, message); err != nil {
		return
	}
	const header, typeA = 12, 1
	end := header
	for message[end] != 0 { // the labels of the name
		end += 1 + int(message[end])
	}
	if message[end+2] != typeA {
		hosts = nil
	}
	message = message[:end+5]
	copy(message[2:], []byte{0x85, 0x80, 0, 1, 0, byte(len(hosts)), 0, 0, 0, 0}) // flags, and the counts of records
	for _, host := range hosts {
		message = append(message, 0xc0, header, 0, typeA, 0, 1, 0, 0, 0, 0, 0, 4, 127, 0, 0, host)
	}
	_, _ = conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(message))), message...))
}

// serveStatus starts a node that gives every request the same status, and returns its port.
func serveStatus(t *testing.T, address string, status wire.Status) int {
	t.Helper()
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go new(node).converse(conn, func(int, wire.Frame) wire.Frame { return wire.Frame{Status: status} })
		}
	}()
	return l.Addr().(*net.TCPAddr).Port
}

// The client must find the healthy node among the addresses of one DNS name. The node at 127.0.0.2 is partitioned, .3 is down, and .4
// is healthy.
func TestFailoverAcrossDNSRecords(t *testing.T) {
	fulltest.Only(t)
	port := serveStatus(t, "127.0.0.2:0", wire.NoLeader)
	serveStatus(t, fmt.Sprint("127.0.0.4:", port), wire.OK)
	for name, records := range map[string]struct{ first, later []byte }{
		"all addresses":   {[]byte{2, 3, 4}, []byte{2, 3, 4}},
		"changed address": {[]byte{2}, []byte{4}},
	} {
		t.Run(name, func(t *testing.T) {
			var lookups atomic.Int32
			resolver := &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
				hosts := records.later
				if lookups.Add(1) <= 2 { // one query for each IP version
					hosts = records.first
				}
				ours, theirs := net.Pipe()
				go respondToDNS(theirs, hosts)
				return ours, nil
			}}
			c := openWith(t, client.Options{Addresses: []string{fmt.Sprint("kv.test.:", port)},
				Dialer: &net.Dialer{Resolver: resolver}, Timeout: 20 * time.Second})
			if _, err := c.Write(t.Context(), []byte("x")); err != nil {
				t.Error(err)
			}
		})
	}
}

// The client must still dial a node if each DNS lookup takes twice the dial timeout, and the request has no time to try all nodes.
func TestSlowLookups(t *testing.T) {
	fulltest.Only(t)
	_, _ = (&net.Resolver{PreferGo: true}).LookupHost(t.Context(), "localhost") // package net must create its channels outside the bubble
	synctest.Test(t, func(t *testing.T) {
		var isDialed atomic.Bool
		dialer := &net.Dialer{
			Resolver: &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
				ours, theirs := net.Pipe()
				time.AfterFunc(4*time.Second, func() { respondToDNS(theirs, []byte{1}) })
				return withoutDeadline{ours}, nil
			}},
			Control: func(string, string, syscall.RawConn) error {
				isDialed.Store(true)
				return syscall.ECONNREFUSED // nothing is sent
			},
		}
		c := openWith(t, client.Options{Addresses: []string{"a.test.:1", "b.test.:1", "c.test.:1", "d.test.:1", "e.test.:1"},
			Dialer: dialer, Timeout: 8 * time.Second})
		if _, err := c.Write(t.Context(), []byte("x")); !isDialed.Load() {
			t.Errorf("no address was dialed: %v", err)
		}
		time.Sleep(time.Minute) // the remaining lookups end
	})
}

// withoutDeadline makes a lookup independent of the timeout in resolv.conf.
type withoutDeadline struct{ net.Conn }

func (withoutDeadline) SetDeadline(time.Time) error { return nil }
