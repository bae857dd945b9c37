package clientport

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/socket"
)

// A member that has lost its log has nothing to serve until the first group has admitted its new one. The others have
// everything, so meanwhile it is a proxy: it connects its clients to one of them.
//
// No connection goes in a circle. A proxy only connects to nodes that take part in the first group. Such a node can only
// become a proxy by losing its own log, and the restart that this takes ends its connections.
//
// A node that has a whole log and is refused is no proxy. The others may belong to another cluster of the same name, and
// its clients must not write there. For the same reason a proxy only connects to members that dial it: an empty node
// that merely has a member's id, and a member's address in its file, is not the machine that the cluster means.

// memberTime is how long a member has to answer, and to accept a connection.
const memberTime = time.Second

// DialMember returns a connection to a member that can serve a client of this node, for proxy. It is nil unless
// this node is refused and has no log that counts, and when no member runs: then the client is answered here.
func (p *Port) DialMember() net.Conn {
	group := p.backend.First
	if err := group.Ready(); !errors.Is(err, node.ErrRefused) || !errors.Is(err, node.ErrNewDisk) && group.Status().LastIndex > 0 {
		return nil
	}
	select {
	case p.proxied <- struct{}{}:
	default:
		return nil
	}
	if id, address := p.search.member(p.ended, p.backend); address != "" {
		ctx, cancel := context.WithTimeout(p.ended, memberTime)
		defer cancel()
		member, err := p.backend.TLS.DialClient(ctx, id, address)
		if err == nil {
			return member
		}
		p.backend.Logger.Debug("member not reached for a client", "address", address, "error", err)
	}
	<-p.proxied
	return nil
}

// CancelProxy ends a connection that proxy does not get.
func (p *Port) CancelProxy(member net.Conn) {
	_ = member.Close()
	<-p.proxied
}

// Proxy copies between a client and a member until both have ended: first what the buffer holds, then what comes
// from requests, which reads from the client. A side that has sent everything can still receive.
func (p *Port) Proxy(client, member net.Conn, in *socket.Buffer, requests io.Reader) {
	defer func() { <-p.proxied }()
	defer func() { _ = member.Close() }()
	defer context.AfterFunc(p.ended, func() { _ = member.Close() })()
	// The member reads no more while it works on a request, which may take the time of one.
	due := func() time.Time { return time.Now().Add(2 * p.backend.Config.Limits.RequestTimeout) }
	_ = p.ReadUntil(client, time.Time{})
	out := socket.NewBuffer(p.backend.Memory)
	defer out.Release()
	var asked atomic.Bool // the client sends no more, so the member has to go on answering, or end
	var answering sync.WaitGroup
	answering.Go(func() {
		relay(client, member, out, func() {
			_ = client.SetWriteDeadline(due())
			if asked.Load() {
				_ = member.SetReadDeadline(due())
			}
		})
		_ = p.ReadUntil(client, time.Now().Add(lingerTime)) // as in respConn.linger
	})
	relay(member, requests, in, func() { _ = member.SetWriteDeadline(due()) })
	asked.Store(true)
	_ = member.SetReadDeadline(due())
	answering.Wait()
}

// relay writes to dst what the buffer holds and what comes from src, until one of them ends. before is called before
// each write.
func relay(dst net.Conn, src io.Reader, in *socket.Buffer, before func()) {
	for err := error(nil); err == nil; err = in.Fill(src) {
		before()
		if _, err := dst.Write(in.Unused()); err != nil {
			break
		}
		in.Use(len(in.Unused()))
	}
	if half, ok := dst.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite() // fails when it is closed already
	}
}
