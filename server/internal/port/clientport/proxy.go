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
	"github.com/connectraft/connect/server/internal/request/socket"
)

// A member that has lost its log cannot serve until the first group has admitted its new log. Meanwhile it is a proxy:
// it connects its clients to another member.
//
// Connections cannot form a cycle. A proxy connects only to nodes that take part in the first group. Such a node
// becomes a proxy only by losing its log, which takes a restart, and the restart ends its connections.
//
// A node that has a complete log and is refused is no proxy: the other nodes may belong to another cluster of the same
// name, and its clients must not write there. For the same reason a proxy connects only to members that dial it. An
// empty node that merely has a member's id, and a member's address in its file, is not the machine that the cluster
// means.

// memberTime is how long a member has to answer, and to accept a connection.
const memberTime = time.Second

// DialMember returns a connection to a member that can serve a client of this node; pass it to Proxy or CancelProxy. It
// returns nil, and the client is served here, unless this node is refused and has lost its log. It also returns nil if
// no member is reached, or too many clients are proxied.
func (p *Port) DialMember() net.Conn {
	group := p.backend.DefaultGroup
	if err := group.Ready(); !errors.Is(err, node.ErrRefused) || !errors.Is(err, node.ErrRejoining) && group.Status().LastIndex > 0 {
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
		p.backend.Logger.Debug("failed to connect to a member to proxy a client", "address", address, "error", err)
	}
	<-p.proxied
	return nil
}

// CancelProxy closes a connection from DialMember that is not passed to Proxy.
func (p *Port) CancelProxy(member net.Conn) {
	_ = member.Close()
	<-p.proxied
}

// Proxy copies between a client and a member until both have ended. It sends the member first the contents of in, then
// what requests reads from the client. A side that has finished sending can still receive.
func (p *Port) Proxy(client, member net.Conn, in *socket.Buffer, requests io.Reader) {
	defer func() { <-p.proxied }()
	defer func() { _ = member.Close() }()
	defer context.AfterFunc(p.ended, func() { _ = member.Close() })()
	// The member may stop reading while it works on a request, for up to the request timeout.
	due := func() time.Time { return time.Now().Add(2 * p.backend.Config.Limits.RequestTimeout) }
	_ = p.ReadUntil(client, time.Time{})
	out := socket.NewBuffer(p.backend.Memory)
	defer out.Release()
	var asked atomic.Bool // the client has finished sending, so the member's answers get a deadline
	var answering sync.WaitGroup
	answering.Go(func() {
		relay(client, member, out, func() {
			_ = client.SetWriteDeadline(due())
			if asked.Load() {
				_ = member.SetReadDeadline(due())
			}
		})
		_ = p.ReadUntil(client, time.Now().Add(lingerTime)) // as in Linger
	})
	relay(member, requests, in, func() { _ = member.SetWriteDeadline(due()) })
	asked.Store(true)
	_ = member.SetReadDeadline(due())
	answering.Wait()
}

// relay writes the contents of in and then all of src to dst, until either side ends. It calls before ahead of each
// write.
func relay(dst net.Conn, src io.Reader, in *socket.Buffer, before func()) {
	for err := error(nil); err == nil; err = in.Fill(src) {
		before()
		if _, err := dst.Write(in.Unread()); err != nil {
			break
		}
		in.Use(len(in.Unread()))
	}
	if half, ok := dst.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite() // fails when it is closed already
	}
}
