package socket

import (
	"crypto/tls"
	"io"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/security/certs"
	"github.com/connectraft/connect/internal/test/nettest"
)

// A slow TLS client takes much longer than the write timeout to read a response. This needs separate handling, because a TLS write cannot
// resume after a timeout.
func TestSlowReaderWithTLS(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		ca, _, err := certs.NewAuthority("test")
		if err != nil {
			t.Fatal(err)
		}
		issued, err := ca.Issue(certs.NodeName("test", 1), nil)
		if err != nil {
			t.Fatal(err)
		}
		cert, err := tls.X509KeyPair(issued.Cert, issued.Key)
		if err != nil {
			t.Fatal(err)
		}
		socket, other := pair(t)
		const period = slowPeriod / 4
		server := tls.Server(UnderTLS(socket, period), &tls.Config{Certificates: []tls.Certificate{cert}})
		client := tls.Client(other, &tls.Config{InsecureSkipVerify: true})
		written := make(chan error, 1)
		go func() { written <- Write(server, make([]byte, largeResponse), period) }()
		start := time.Now()
		if err := other.SetDeadline(start.Add(time.Minute)); err != nil {
			t.Fatal(err)
		}
		for read := 0; read < largeResponse; read += 1 << 20 {
			if _, err := io.CopyN(io.Discard, client, 1<<20); err != nil {
				t.Fatalf("after %d bytes and %v: %v, %v", read, time.Since(start), err, <-written)
			}
			time.Sleep(period / 8) // simulates a slow reader
		}
		if err := <-written; err != nil || time.Since(start) < 2*period {
			t.Errorf("Write returned after %v with %v, want nil after at least twice the timeout", time.Since(start), err)
		}
	})
}
