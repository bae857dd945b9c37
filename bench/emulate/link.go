package emulate

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Proxy returns the address that a server must advertise to its peers, if it listens on target.
func (m *Machines) Proxy(server int, target string) (address string, _ error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go m.forward(conn, server, target)
		}
	}()
	return listener.Addr().String(), nil
}

func (m *Machines) forward(in net.Conn, server int, target string) {
	defer in.Close()
	dialer := m.owner(in.RemoteAddr().(*net.TCPAddr).Port)
	if dialer < 0 { // it has closed the connection
		return
	}
	out, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	time.Sleep(2 * m.delay(dialer, server)) // TCP's handshake
	go m.copy(in, out, dialer, server)
	m.copy(out, in, dialer, server)
}

// owner returns the server that has a socket with the given local port, or -1.
func (m *Machines) owner(port int) int {
	table, _ := os.ReadFile("/proc/net/tcp")
	var sockets []string
	for line := range strings.Lines(string(table)) {
		const localAddress, inode = 1, 9
		if fields := strings.Fields(line); len(fields) > inode && strings.HasSuffix(fields[localAddress], fmt.Sprintf(":%04X", port)) {
			sockets = append(sockets, "socket:["+fields[inode]+"]")
		}
	}
	return slices.IndexFunc(m.processes(), func(process int) bool {
		descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", process))
		return slices.ContainsFunc(descriptors, func(path string) bool {
			name, _ := os.Readlink(path)
			return slices.Contains(sockets, name)
		})
	})
}

// delay returns the time that data takes in either direction between two servers.
func (m *Machines) delay(a, b int) time.Duration {
	return (m.roundTrip + time.Duration(m.each[a].extraRoundTrip.Load()+m.each[b].extraRoundTrip.Load())) / 2
}

// copy carries one direction of a connection between two servers, and then closes dst.
func (m *Machines) copy(dst, src net.Conn, a, b int) {
	type packet struct {
		due  time.Time
		data []byte
	}
	inFlight := make(chan packet, 4096)
	defer close(inFlight)
	go func() {
		defer dst.Close()
		for p := range inFlight {
			sleepUntil(p.due)
			if !m.each[a].isCutOff.Load() && !m.each[b].isCutOff.Load() {
				_, _ = dst.Write(p.data) // the other direction notices a failure
			}
		}
	}()
	for buffer := make([]byte, 128<<10); ; {
		n, err := src.Read(buffer)
		if inFlight <- (packet{time.Now().Add(m.delay(a, b)), bytes.Clone(buffer[:n])}); err != nil {
			return
		}
	}
}
